import { majority } from '../quorum/majority.ts'
import { betterLeaderIn } from './better-leader.ts'
import type { HealingNote } from './leadership.ts'
import {
  currentReport,
  downIn,
  type PoolHost,
  reportLastsMs,
  reportsHealthy,
  servingIn,
  sparesIn,
  votersIn,
  whyHeld,
} from './pool.ts'
import { withRemoval } from './record.ts'
import { type Healing, isLenient, type PoolSituation, replacementsIn } from './situation.ts'
import { clockOf, noticeMs } from './watch.ts'

/** When an unhealthy voter is removed. */

/** After a voter goes down, all hosts retest their peer connectivity within this time. */
const linksTestedMs = 10_000

/** Why an unhealthy voter is kept (`leave`), or for how much longer (`inMs`). Empty if it can be removed now. */
type Verdict = { leave?: string; inMs?: number }

/** A voter whose host is on standby has no data either, as when its VM was reverted to when it was a spare. */
function lostDataOf(host: PoolHost): string | undefined {
  const { lostData, isStandingBy } = currentReport(host) ?? {}
  return lostData ?? (isStandingBy ? 'it stands by as a spare' : undefined)
}

const hasLostData = (host: PoolHost): boolean => lostDataOf(host) !== undefined

/** Older etcd releases reject a learner while any voter is down, so they need all failed voters removed, or none. */
export function decideRemoval(situation: PoolSituation): Healing {
  const verdicts = downIn(situation).map((host) => ({ host, ...verdictOn(situation, host) }))
  const isDue = ({ leave, inMs }: Verdict): boolean => !leave && !inMs
  const blocking = isLenient(situation) ? undefined : verdicts.find((verdict) => !isDue(verdict))
  const notes = verdicts.flatMap(({ host, ...verdict }) => {
    const leave = `etcd rejects new members while ${blocking?.host.name} is down`
    return noteOf(situation, host, blocking && isDue(verdict) ? { leave } : verdict)
  })
  // A member that lost its data can never contribute to quorum again, so it is removed first.
  const due = verdicts.filter(isDue).map(({ host }) => host)
  const host = due.find(hasLostData) ?? due[0]
  if (blocking || !host?.member) return { notes }
  const record = withRemoval(situation, host, !situation.isDrilled)
  return {
    step: { do: 'remove', host: host.name, id: host.member.id, why: problemOf(host) },
    record: hasLostData(host) ? { ...record, rejoining: host.name } : record,
    notes,
  }
}

/**
 * The leader's view alone cannot distinguish a failed voter from a partial network partition. So a voter is removed
 * only if every other healthy voter also reports it unreachable, its own agent does not report it healthy, a tested
 * spare is ready, and it has been down for `afterMs`. A voter without a current report blocks the removal.
 *
 * A voter that reports lost data needs none of that, because it can never come back.
 */
function verdictOn(situation: PoolSituation, host: PoolHost): Verdict {
  const { self, afterMs, isBooting } = situation
  const { brokenMs, countedMs, stageMs } = clockOf(situation, host)
  const serving = servingIn(situation)
  const hold = whyHeld(situation)
  if (hold) return { leave: hold }
  // A leader has quorum by definition, so its agent must be wrong about some of the others.
  if (serving.length < majority(votersIn(situation).length))
    return { leave: `the agent on ${self} can reach too few members` }
  // An administrator who has just added a member empties its data directory before starting it.
  if (hasLostData(host) && host.member?.isAwaited)
    return countedMs < afterMs ? { inMs: afterMs - countedMs } : {}
  // When that member starts, its host's last report still says that it has no data.
  const unsureMs = Math.max(noticeMs - brokenMs, noticeMs + (host.isFresh ? 0 : reportLastsMs) - stageMs)
  if (hasLostData(host)) return unsureMs > 0 ? { inMs: unsureMs } : {}
  // Only the leader's own connection may be broken.
  if (reportsHealthy(host)) return { leave: 'its own agent reports it healthy' }
  for (const other of serving.filter(({ name }) => name !== self)) {
    const report = currentReport(other)
    if (!report) return { leave: `the agent on ${other.name} has not confirmed that it is down` }
    if (report.reaches.includes(host.name)) return { leave: `${other.name} can still reach it` }
  }
  const leave = whyNoReplacement(situation)
  if (leave) return { leave }
  if (isBooting) return { leave: `${self} has just booted, so other hosts may still be booting` }
  const better = betterLeaderIn(situation, self)
  if (better)
    return { leave: `leadership is moving to ${better.name}, which reaches more hosts than ${self}` }
  const inMs = Math.max(afterMs - countedMs, linksTestedMs - (situation.outagesMs.get(host.name) ?? 0))
  return inMs > 0 ? { inMs } : {}
}

/**
 * Until a voter is removed, it can still come back and preserve quorum. So every voter that must be removed before etcd
 * accepts a learner needs its own tested replacement. A voter beyond the declared number needs none, and neither does a
 * place that is already empty.
 */
function whyNoReplacement(situation: PoolSituation): string | undefined {
  const unserved = situation.masters - servingIn(situation).length
  const needed = Math.min(isLenient(situation) ? 1 : downIn(situation).length, unserved)
  const tested = replacementsIn(situation).length
  if (
    tested + downIn(situation).filter((host) => hasLostData(host) && !isLenient(situation)).length >=
    needed
  )
    return undefined
  if (tested > 0)
    return `this etcd version requires replacing ${needed} members together, and too few spares are ready`
  return sparesIn(situation).length > 0 ? 'no spare is ready' : 'the cluster has no spare'
}

function problemOf(host: PoolHost): string {
  const [lostData, unfit] = [lostDataOf(host), currentReport(host)?.unfit]
  if (unfit) return `its etcd member is unhealthy, and ${unfit}`
  return lostData ? `it lost its data (${lostData})` : 'its etcd member is unhealthy'
}

export function noteOf(situation: PoolSituation, host: PoolHost, { leave, inMs }: Verdict): HealingNote[] {
  if (clockOf(situation, host).brokenMs < noticeMs) return []
  const isSurplus = servingIn(situation).length >= situation.masters
  const next = isSurplus
    ? 'it will be removed'
    : hasLostData(host)
      ? 'it will rejoin'
      : 'a spare will replace it'
  const text = `${problemOf(host)}; ${leave ? `it is left alone: ${leave}` : next}`
  return [{ host: host.name, text, ...(inMs !== undefined && { inMs }) }]
}
