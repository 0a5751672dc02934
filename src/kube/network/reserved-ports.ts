import { ports } from '../../base/constants.ts'

export const reservedPortsTable = 'ip holdfast-ports'

/** TCP ports at some of a machine's addresses. */
export interface Reservation {
  addresses: readonly string[]
  ports: readonly number[]
}

/** What clients and kubelet's probes use on a master. Only masters with seats have an etcd for events. */
export const portsOfMaster = (apiserver: number, hasEvents: boolean): number[] => [
  apiserver,
  ports.kubelet,
  ports.metrics,
  ports['kube-controller-manager'],
  ports['kube-scheduler'],
  ...Object.values(ports.etcd.main),
  ...(hasEvents ? Object.values(ports.etcd.events) : []),
]

/**
 * A table for `nft -f` that keeps these ports for the machine's own programs. A pod's `hostPort` is a rule of
 * destination NAT, and the kernel applies only the first such rule that matches a connection (`nf_nat_inet_fn`). So
 * these rules come just before the plugin `portmap`, and translate each address to itself. They name the addresses, because
 * a machine may also carry those of Services.
 *
 * Declaring host ports in the static pods would be dangerous: kubelet then refuses etcd if the other pod came first.
 */
export function renderReservedPorts(reservations: readonly Reservation[]): string {
  const rules = reservations.flatMap(({ addresses, ports: reserved }) =>
    [...new Set(addresses)].map(
      (own) => `    ip daddr ${own} tcp dport { ${reserved.join(', ')} } dnat to ${own}`,
    ),
  )
  const chains = ['prerouting', 'output'].flatMap((hook) => [
    `  chain ${hook} {`,
    `    type nat hook ${hook} priority -101;`,
    ...rules,
    '  }',
  ])
  const table = `table ${reservedPortsTable}`
  return [table, `delete ${table}`, `${table} {`, ...chains, '}', ''].join('\n')
}
