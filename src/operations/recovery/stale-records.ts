import { warn } from '../../base/events.ts'
import { hostsAtOnce, mapLimit } from '../../base/pool.ts'
import { within } from '../../base/time-limit.ts'
import { chartsOf } from '../../spec/charts/presets.ts'
import type { Cluster, Operation } from '../operation.ts'

/** Pod networks and storage systems that keep their records in the API. After a rollback, those contradict the nodes. */
const systems = [
  // projectcalico/calico#4374
  { sign: /calico|tigera/, risk: 'Calico may give the address of a running pod to another' },
  { sign: /cilium/, risk: 'Cilium may use outdated identities and node ranges' },
  {
    sign: /antrea|kube-ovn|whereabouts/,
    risk: 'the pod network may give the address of a running pod to another',
  },
  {
    sign: /longhorn/,
    risk: 'Longhorn may take a stale replica for a current one, so check its volumes first',
  },
  {
    sign: /\brook\b/,
    risk: 'Rook may look for Ceph monitors that have since moved, so check `ceph status` first',
  },
]

/** Pure. @param signs names of charts, and of files on the hosts */
export function staleRecordsWarning(signs: string, restart: string): string | undefined {
  const risks = systems.filter(({ sign }) => sign.test(signs)).map(({ risk }) => risk)
  return risks.length > 0
    ? `With older data in etcd, ${risks.join('; ')}. Afterwards, restart the pods node by node with \`${restart}\`.`
    : undefined
}

const probe = 'ls -d /etc/cni/net.d/* /var/lib/longhorn/* /var/lib/rook/* 2>/dev/null | head -n 50'
const timeoutMs = 5_000
/** Such systems run on most nodes. */
const maxHosts = 20

/** The API may be down, so this reads the spec and the hosts' files. Changes nothing. */
export async function warnOfStaleRecords(
  { report }: Operation,
  { name, cloud, declaration }: Cluster,
): Promise<void> {
  const { hosts } = declaration.cluster.spec
  const files = await mapLimit(hosts?.slice(-maxHosts) ?? [], hostsAtOnce, (one) =>
    within(
      timeoutMs,
      cloud.host(one.name).then((host) => host.run(['sh', '-c', probe])),
    ).then(
      ({ stdout }) => stdout,
      () => '',
    ),
  )
  const charts = chartsOf(declaration).map((one) => `${one.name} ${one.chart}`)
  const restart = hosts
    ? `holdfast host reboot --all --cluster ${name} --yes`
    : 'kubectl drain NODE --ignore-daemonsets --delete-emptydir-data && kubectl uncordon NODE'
  const message = staleRecordsWarning([...files, ...charts].join('\n'), restart)
  if (message) warn(report, message)
}
