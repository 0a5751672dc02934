import type { Loss } from './filters.ts'
import { cached, type Replica } from './replica.ts'
import { combine, type Resources } from './resources.ts'

const prefixed = (prefix: string, resources: Resources): Resources =>
  Object.fromEntries(Object.entries(resources).map(([name, amount]) => [`${prefix}.${name}`, amount]))

const quotaUsageOf = ({ rules: { requests, limits } }: Replica): Resources => ({
  ...requests,
  ...prefixed('requests', requests),
  ...prefixed('limits', limits),
  'count/pods': 1,
})

/** Names a quota or attach limit that has no room for all lost pods, and so may block a replacement. Pure. */
export function limitsFor({ snapshot, lost }: Loss): (pod: Replica) => string | undefined {
  const { nodeByName, quotas, attachLimits, volumesOf, volumesOn } = snapshot
  const displaced = [...lost].flatMap((name) => nodeByName.get(name)?.pods ?? [])
  const demands = new Map<string, Resources>()
  const fullDrivers = new Map<string, boolean>()

  // An evicted pod is charged until a resync after its grace period, and to `count/pods` until it is deleted.
  const demandIn = (namespace: string) =>
    cached(demands, namespace, () =>
      combine(displaced.filter((one) => one.namespace === namespace).map(quotaUsageOf)),
    )
  const mayFill = (driver: string) =>
    cached(fullDrivers, driver, () => {
      const countOn = (node: string) => volumesOn(node).filter((one) => one.driver === driver).length
      const moving = [...lost].reduce((sum, node) => sum + countOn(node), 0)
      return attachLimits.some(
        (one) => one.driver === driver && !lost.has(one.node) && countOn(one.node) + moving > one.count,
      )
    })

  return (pod) => {
    const quota = quotas
      .get(pod.namespace)
      ?.find(({ hard, used }) =>
        Object.keys(quotaUsageOf(pod)).some(
          (name) => (used[name] ?? 0) + (demandIn(pod.namespace)[name] ?? 0) > (hard[name] ?? Infinity),
        ),
      )
    if (quota) return `ResourceQuota ${quota.name} may have no room while the old pod is terminating`
    return volumesOf(pod).some(({ driver }) => driver && mayFill(driver))
      ? 'other nodes may reach their volume attach limit'
      : undefined
  }
}
