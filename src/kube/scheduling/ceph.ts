import { type CephPool, copiesOn, type Osd, poolStopsWith } from '../../core/ceph/pools.ts'
import { isOsd } from './operators.ts'
import type { Snapshot } from './snapshot.ts'
import type { Workload } from './workloads.ts'

/** What its pools need from a Ceph cluster's OSDs. */
export interface PoolNeeds {
  stopsWith(lost: ReadonlySet<string>): boolean
  /** One sentence for each pool. */
  evidence: string[]
  /** The pools that cannot have all their copies. */
  notes: string[]
}

/** Undefined for other workloads, and if no pool could be read. Pure. */
export function poolNeedsOf({ namespace, pods, ready }: Workload, snapshot: Snapshot): PoolNeeds | undefined {
  const pools = snapshot.cephPools.filter((pool) => pool.namespace === namespace)
  if (pools.length === 0 || !pods.some(isOsd)) return undefined
  // The workload has only one OSD of each host.
  const hosts = new Set(ready.map(({ node }) => node))
  const osds: Osd[] = snapshot
    .select(namespace, { matchLabels: { app: 'rook-ceph-osd' } })
    .filter(({ isReady, node }) => isReady && hosts.has(node))
  const distinct = (some: readonly CephPool[], text: (pool: CephPool) => string) => [
    ...new Set(some.map(text)),
  ]
  return {
    stopsWith: (lost) => pools.some((pool) => poolStopsWith(pool, osds, lost)),
    evidence: distinct(
      pools,
      ({ owner, copies, minToServe, failureDomain }) =>
        `${owner} needs ${minToServe} of ${copies} copies, and spreads them by ${failureDomain}`,
    ),
    notes: distinct(
      pools.filter((pool) => copiesOn(pool, osds) < pool.copies),
      (pool) =>
        `${pool.owner} is degraded: it wants ${pool.copies} copies spread by ${pool.failureDomain}, and its ready OSDs allow ${copiesOn(pool, osds)}`,
    ),
  }
}
