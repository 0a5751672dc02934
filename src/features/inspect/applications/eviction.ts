import { zoneLabel } from '../../../kube/scheduling/read.ts'
import type { NodeInfo } from '../../../kube/scheduling/snapshot.ts'
import { type Facts, flagOf } from '../facts.ts'

/* When pods leave an unreachable node. Source: pkg/controller/nodelifecycle and tainteviction in Kubernetes 1.37. */

const secondsPer: Record<string, number> = { ms: 0.001, s: 1, m: 60, h: 3600 }

/** Until the last lost node is tainted. Infinity if the controller suspends evictions. */
export function taintSeconds(
  lost: ReadonlySet<string>,
  nodes: readonly NodeInfo[],
  { staticPods }: Facts,
): number {
  const manager = staticPods.find(({ component }) => component === 'kube-controller-manager')
  const flag = (name: string, otherwise: string) => (manager && flagOf(manager, name)) ?? otherwise
  const grace = [...flag('node-monitor-grace-period', '50s').matchAll(/([\d.]+)(ms|[smh])/g)].reduce(
    (sum, [, count, unit = '']) => sum + Number(count) * (secondsPer[unit] ?? 0),
    0,
  )
  const zone = nodes.find(({ name }) => lost.has(name))?.labels[zoneLabel]
  const isDown = ({ name, isReady }: NodeInfo) => !isReady || lost.has(name)
  const counted = nodes.filter(({ labels }) => !('node.kubernetes.io/exclude-disruption' in labels))
  if (counted.length > 0 && counted.every(isDown)) return Infinity
  const peers = counted.filter(({ labels }) => labels[zoneLabel] === zone)
  const down = peers.filter(isDown).length
  // A zone that is completely down is evicted at the normal rate.
  const isPartial =
    down > 2 && down < peers.length && down / peers.length >= Number(flag('unhealthy-zone-threshold', '0.55'))
  if (isPartial && peers.length <= Number(flag('large-cluster-size-threshold', '50'))) return Infinity
  const rate = Number(
    isPartial ? flag('secondary-node-eviction-rate', '0.01') : flag('node-eviction-rate', '0.1'),
  )
  return rate > 0 ? grace + (lost.size - (isPartial ? 0 : 1)) / rate : Infinity
}
