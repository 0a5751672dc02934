import { type HealingRecord, learnerIn, type Pool, type PoolHost, votersIn } from './pool.ts'
import { clockOf, type PoolWatch } from './watch.ts'
import { isSpread } from './zones.ts'

/** How each step changes the leaders' record. Storing the same step twice changes nothing more. */

/** A master that stays healthy for this long has lasted. */
const provenMs = 10 * 60_000

const withFailures = (record: HealingRecord, failures: Record<string, number>): HealingRecord => ({
  ...record,
  failures,
  attempts: Object.values(failures).reduce((sum, count) => sum + count, 0),
})

export const withLearner = (record: HealingRecord, host: string): HealingRecord =>
  withFailures({ ...record, lastLearner: host }, { [host]: 0, ...record.failures })

/** @param isFailure it counts against a new member that has not lasted */
export function withRemoval(pool: Pool, { name, member }: PoolHost, isFailure: boolean): HealingRecord {
  const { record } = pool
  const { swap = [], failures = {}, removed = [] } = record
  if (!member || swap.includes(member.id)) return record
  const next = {
    ...record,
    swap: [...swap, member.id],
    removed: member.state === 'voter' ? [...new Set([...removed, name])] : removed,
    ...(isSpread(pool) && { wasSpread: true }),
  }
  const count = failures[name]
  return isFailure && count !== undefined ? withFailures(next, { ...failures, [name]: count + 1 }) : next
}

/**
 * The record without what is over. Undefined if nothing is. A swap is over once etcd has all its voters, and no agent
 * that stalled can still remove one of them.
 */
export function settledRecord(situation: Pool & PoolWatch, isDrilled: boolean): HealingRecord | undefined {
  const { record, masters } = situation
  const voters = votersIn(situation)
  if (voters.length < masters || learnerIn(situation)) return undefined
  const hasLasted = (host: PoolHost): boolean =>
    !!host.member?.serves && (isDrilled || clockOf(situation, host).healthyMs >= provenMs)
  const isProven = voters.every(hasLasted)
  const isPending = voters.some(({ member }) => record.swap?.includes(member?.id ?? ''))
  const failures = Object.entries(record.failures ?? {})
  const unproven = failures.filter(([name]) => !voters.some((host) => host.name === name && hasLasted(host)))
  const endsSwap = record.swap !== undefined && (isProven || !isPending)
  const forgets = isProven && (record.removed !== undefined || record.lastLearner !== undefined)
  const isSpreadAgain = record.wasSpread && !record.swap && isSpread(situation)
  if (!endsSwap && !forgets && !isSpreadAgain && unproven.length === failures.length) return undefined
  const kept = {
    ...record,
    ...(endsSwap && { swap: undefined, rejoining: undefined }),
    ...(forgets && { removed: undefined, lastLearner: undefined }),
    ...(isSpreadAgain && { wasSpread: undefined }),
  }
  return withFailures(kept, Object.fromEntries(unproven))
}
