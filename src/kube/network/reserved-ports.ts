import { ports } from '../../base/constants.ts'
import type { ClusterSpec, Role } from '../../spec/types.ts'

export const reservedPortsTable = 'ip holdfast-ports'

/** The TCP ports at which other machines reach the components of a node. */
export function reservedPorts({ hosts, api }: ClusterSpec['spec'], role: Role): number[] {
  if (role !== 'master') return [ports.kubelet]
  const { main, events } = ports.etcd
  const ofKind = hosts ? [api.port] : [ports.apiserver, events.client, events.peer]
  return [ports.kubelet, ports.metrics, main.client, main.peer, ...ofKind]
}

/**
 * A table for `nft -f` that keeps these ports for the machine's own programs. A pod's `hostPort` is a rule of
 * destination NAT, and the kernel applies only the first such rule that matches a connection (`nf_nat_inet_fn`). So
 * these rules come just before the plugin `portmap`, and translate each address to itself.
 *
 * Declaring host ports in the static pods would be dangerous: kubelet then refuses etcd if the other pod came first.
 */
export function renderReservedPorts(address: string, reserved: readonly number[]): string {
  const rules = [address, '127.0.0.1'].map(
    (own) => `    ip daddr ${own} tcp dport { ${reserved.join(', ')} } dnat to ${own}`,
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
