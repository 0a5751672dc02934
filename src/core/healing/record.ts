import { type HealingRecord, learnerIn, type Pool, type PoolHost, votersIn } from './pool.ts'
import { clockOf, type PoolWatch } from './watch.ts'
import { isSpread } from './zones.ts'

/** How each step changes the healing record. All changes are idempotent. */

/** A master counts as stable once it has been healthy for this long. */
const stableAfterMs = 10 * 60_000

const noFailover = {
  swap: undefined,
  wasComplete: undefined,
  leavesOneVoter: undefined,
  rejoining: undefined,
}

const withFailures = (record: HealingRecord, failures: Record<string, number>): HealingRecord => ({
  ...record,
  failures,
  attempts: Object.values(failures).reduce((sum, count) => sum + count, 0),
})

/** Makes an administrator's unfinished change a failover. */
export const withTakeover = (record: HealingRecord): HealingRecord => ({ ...record, ...noFailover, swap: [] })

export const withLearner = (record: HealingRecord, host: string): HealingRecord =>
  withFailures({ ...record, lastLearner: host }, { [host]: 0, ...record.failures })

/** @param isFailure counts towards the host's backoff, if its member was not yet stable */
export function withRemoval(pool: Pool, { name, member }: PoolHost, isFailure: boolean): HealingRecord {
  const { record } = pool
  const { swap = [], failures = {}, removed = [] } = record
  if (!member || swap.includes(member.id)) return record
  const staying = votersIn(pool).filter((one) => one.name !== name && !swap.includes(one.member?.id ?? ''))
  const next = {
    ...record,
    swap: [...swap, member.id],
    removed: member.state === 'voter' ? [...new Set([...removed, name])] : removed,
    ...(!record.swap && { wasComplete: true }),
    ...(member.state === 'voter' && staying.length === 1 && { leavesOneVoter: true }),
    ...(isSpread(pool) && { wasSpread: true }),
  }
  const count = failures[name]
  return isFailure && count !== undefined ? withFailures(next, { ...failures, [name]: count + 1 }) : next
}

/**
 * Drops finished entries from the record; undefined if there are none.
 *
 * A failover is finished once etcd has all its voters and no recorded removal is pending. An agent may stall between
 * recording a removal and applying it. If the failover were already closed when it wakes up, its vacancy would look
 * like an administrator's and stay unfilled. So a pending removal is only dropped once all voters are stable.
 */
export function settledRecord(situation: Pool & PoolWatch, isDrilled: boolean): HealingRecord | undefined {
  const { record, masters } = situation
  const voters = votersIn(situation)
  if (voters.length < masters || learnerIn(situation)) return undefined
  const hasLasted = (host: PoolHost): boolean =>
    !!host.member?.serves && (isDrilled || clockOf(situation, host).healthyMs >= stableAfterMs)
  const isProven = voters.every(hasLasted)
  const isPending = voters.some(({ member }) => record.swap?.includes(member?.id ?? ''))
  const failures = Object.entries(record.failures ?? {})
  const unproven = failures.filter(([name]) => !voters.some((host) => host.name === name && hasLasted(host)))
  const endsFailover = record.swap !== undefined && (isProven || !isPending)
  const forgets = isProven && (record.removed !== undefined || record.lastLearner !== undefined)
  const isSpreadAgain = record.wasSpread && !record.swap && isSpread(situation)
  if (!endsFailover && !forgets && !isSpreadAgain && unproven.length === failures.length) return undefined
  const kept = {
    ...record,
    ...(endsFailover && noFailover),
    ...(forgets && { removed: undefined, lastLearner: undefined }),
    ...(isSpreadAgain && { wasSpread: undefined }),
  }
  return withFailures(kept, Object.fromEntries(unproven))
}
