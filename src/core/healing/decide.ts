import { compareVersions, minorOf } from '../../spec/kubernetes-version.ts'
import { majority } from '../quorum/majority.ts'
import type { HealingNote } from './leadership.ts'
import {
  currentReport,
  downIn,
  foreignChangeIn,
  type HealingRecord,
  learnerIn,
  linkBetween,
  type Pool,
  type PoolHost,
  servingIn,
  sparesIn,
  votersIn,
  whyHeld,
  whyPaused,
} from './pool.ts'
import { settledRecord, withLearner, withRemoval } from './record.ts'
import {
  backOffMs,
  hasMastersKeys,
  isLikeMasters,
  isTested,
  rankSuccessors,
  whyUnready,
} from './successor.ts'
import { betterLeaderIn, clockOf, noticeMs, type PoolWatch } from './watch.ts'

/** What the agent beside etcd's leader decides from. */
export interface PoolSituation extends Pool, PoolWatch {
  self: string
  afterMs: number
  /** The leader's. */
  etcdVersion: string
  /** Its host has just started, so the others may be starting too. */
  isBooting: boolean
  /** A drill is running. The members that it costs must not count as failures. */
  isDrilled: boolean
}

export type HealingStep =
  | { do: 'remove'; host: string; id: string; why: string }
  | { do: 'add-learner'; host: string }
  | { do: 'promote' | 'transfer-leadership'; host: string; id: string }

export interface Healing {
  step?: HealingStep
  /** Must be stored before the step is taken. */
  record?: HealingRecord | undefined
  notes: HealingNote[]
}

/** An administrator has this long between two steps of a change, such as `member remove` and `member add`. */
const foreignChangeMs = 60 * 60_000
/** Once a voter is down, all hosts have tested their links again within this time. */
const linksTestedMs = 10_000
/** The database may be large. */
const learnsWithinMs = 10 * 60_000
/** kubelet starts a learner in this time. */
const startsWithinMs = 60_000
/** A host that lost its data stops its control plane in this time. Then a spare gets its place. */
const rejoinsWithinMs = 2 * 60_000

/** Decides the next change of etcd's members on existing hosts. docs/reference/healing.md has the rules. */
export function decideHealing(situation: PoolSituation): Healing {
  const pause = whyPaused(situation)
  if (pause) return leaveAlone(situation, pause)
  const record = settledRecord(situation, situation.isDrilled)
  const next = decideMembers({ ...situation, record: record ?? situation.record })
  return { record, ...next }
}

function decideMembers(situation: PoolSituation): Healing {
  const { self, masters, record } = situation
  const change = foreignChangeIn(situation)
  if (change) return waitForAdministrator(situation, change)
  const { name, member } = betterLeaderIn(situation, self) ?? {}
  if (name && member && situation.betterLeader.countedMs >= noticeMs)
    return { step: { do: 'transfer-leadership', host: name, id: member.id }, notes: [] }
  const learner = learnerIn(situation)
  if (learner) return decideLearner(situation, learner)
  const isShort = record.swap !== undefined && votersIn(situation).length < masters
  const isAnyDown = downIn(situation).length > 0
  if (isShort && (!isAnyDown || addsDespiteSilence(situation))) return decideVacancy(situation)
  return isAnyDown ? decideRemoval(situation) : { notes: [] }
}

function leaveAlone(situation: PoolSituation, leave: string): Healing {
  const notes = downIn(situation).flatMap((host) => noteOf(situation, host, { leave }))
  const isShort = votersIn(situation).length < situation.masters
  return { notes: isShort ? [...notes, lacking(situation, leave)] : notes }
}

function waitForAdministrator(situation: PoolSituation, change: string): Healing {
  const { self, record, afterMs, foreignChange } = situation
  const notes = downIn(situation).flatMap((host) => noteOf(situation, host, { leave: change }))
  const text = `${change}, so it changes nothing. Finish your change, or run \`holdfast update cluster --yes\``
  // Two voters would fail twice as often as this one.
  if (votersIn(situation).length === 1 || situation.rival)
    return { notes: [...notes, { host: self, text, needsOperator: true }] }
  const inMs = Math.max(foreignChangeMs, afterMs) - foreignChange.countedMs
  if (inMs <= 0) return { record: { ...record, swap: [] }, notes }
  return {
    notes: [
      ...notes,
      { host: self, text: `${text}. Otherwise healing takes over`, inMs, needsOperator: true },
    ],
  }
}

/** The first patches that accept a learner while a voter is silent. See `mayAddMember` in etcd's server.go. */
const firstLenientPatches: Record<string, string> = { '3.5': '3.5.30', '3.6': '3.6.11' }

/** Those releases want a majority of the voters plus the newcomer. Earlier ones want every voter. */
function isLenient({ etcdVersion }: PoolSituation): boolean {
  return compareVersions(etcdVersion, firstLenientPatches[minorOf(etcdVersion)] ?? '3.7.0') >= 0
}

const addsDespiteSilence = (situation: PoolSituation): boolean =>
  isLenient(situation) && servingIn(situation).length >= majority(votersIn(situation).length + 1)

const readyMs = (situation: PoolSituation, host: PoolHost): number => clockOf(situation, host).healthyMs

/** The hosts that are ready, and have waited long enough after their last failure. */
const candidatesIn = (situation: PoolSituation): PoolHost[] =>
  sparesIn(situation).filter(
    (host) =>
      !whyUnready(situation, host) &&
      readyMs(situation, host) >= backOffMs(situation, host, situation.afterMs),
  )

const successorsIn = (situation: PoolSituation): PoolHost[] =>
  candidatesIn(situation).filter((host) => isTested(situation, host))

/** The leader has to send a learner its snapshot. */
const isReachedByLeader = ({ hosts, self }: PoolSituation, host: PoolHost): boolean =>
  hosts.some((one) => one.name === self && linkBetween(one, host) === 'open')

function decideLearner(situation: PoolSituation, host: PoolHost): Healing {
  const { name, member: { id = '', state, serves } = {} } = host
  const notes = [{ host: name, text: 'it is becoming a master' }]
  const remove = (why: string, isFailure: boolean): Healing => ({
    step: { do: 'remove', host: name, id, why },
    record: withRemoval(situation, host, isFailure),
    notes: [],
  })
  // An agent that slept before it added this one did not know that the place was taken.
  if (votersIn(situation).length >= situation.masters) return remove('etcd has all its voters', false)
  const isChecked = currentReport(host)?.keys !== undefined
  if (isChecked && !hasMastersKeys(situation, host)) return remove("its keys differ from the masters'", false)
  const { countedMs } = clockOf(situation, host)
  const isUnreachable = !host.isReporting || !isReachedByLeader(situation, host)
  if (countedMs >= Math.max(learnsWithinMs, situation.afterMs))
    return remove('it did not catch up as a learner', true)
  if (isUnreachable && countedMs >= startsWithinMs && successorsIn(situation).length > 0)
    return remove('it does not answer as a learner, and another host is ready', true)
  // etcd would also promote a learner that has died after it caught up.
  return {
    ...(state === 'learner' && serves && isChecked && { step: { do: 'promote', host: name, id } }),
    notes,
  }
}

/** What keeps a voter that does not serve in etcd. Empty if it can be removed. */
type Verdict = { leave?: string; inMs?: number }

/** A host that stands by has no data for a member either, as when its VM was reverted to its time as a spare. */
function lostDataOf(host: PoolHost): string | undefined {
  const { lostData, isStandingBy } = currentReport(host) ?? {}
  return lostData ?? (isStandingBy ? 'it stands by as a spare' : undefined)
}

const hasLostData = (host: PoolHost): boolean => lostDataOf(host) !== undefined

/** Earlier releases of etcd refuse a learner while any voter is silent, so there all of them have to go, or none. */
function decideRemoval(situation: PoolSituation): Healing {
  const verdicts = downIn(situation).map((host) => ({ host, ...verdictOn(situation, host) }))
  const isDue = ({ leave, inMs }: Verdict): boolean => !leave && !inMs
  const blocking = isLenient(situation) ? undefined : verdicts.find((verdict) => !isDue(verdict))
  const notes = verdicts.flatMap(({ host, ...verdict }) => {
    const leave = `etcd accepts no new member while ${blocking?.host.name} is down`
    return noteOf(situation, host, blocking && isDue(verdict) ? { leave } : verdict)
  })
  // A member that lost its data can never save the quorum, so it goes first.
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

function verdictOn(situation: PoolSituation, host: PoolHost): Verdict {
  const { self, afterMs, isBooting } = situation
  const { brokenMs, countedMs } = clockOf(situation, host)
  const serving = servingIn(situation)
  const hold = whyHeld(situation)
  if (hold) return { leave: hold }
  // A leader has a quorum, so its agent is wrong about some of the others.
  if (serving.length < majority(votersIn(situation).length))
    return { leave: `the agent of ${self} reaches too few members` }
  // An administrator who has just added a member empties its folder before starting it.
  if (hasLostData(host) && host.member?.isAwaited)
    return countedMs < afterMs ? { inMs: afterMs - countedMs } : {}
  if (hasLostData(host)) return brokenMs < noticeMs ? { inMs: noticeMs - brokenMs } : {}
  // Only the leader's own connection may be broken.
  if (currentReport(host)?.reaches.includes(host.name)) return { leave: 'its own agent says that it serves' }
  for (const other of serving.filter(({ name }) => name !== self)) {
    const report = currentReport(other)
    if (!report) return { leave: `the agent of ${other.name} does not confirm that it is down` }
    if (report.reaches.includes(host.name)) return { leave: `${other.name} still reaches it` }
  }
  const leave = whyNoSuccessor(situation)
  if (leave) return { leave }
  if (isBooting) return { leave: `${self} has just started, so other hosts may still be starting` }
  const better = betterLeaderIn(situation, self)
  if (better) return { leave: `${better.name} reaches more hosts than ${self}, and is about to lead` }
  const inMs = Math.max(afterMs - countedMs, linksTestedMs - (situation.outagesMs.get(host.name) ?? 0))
  return inMs > 0 ? { inMs } : {}
}

/**
 * Until a voter is removed, its return can still save the quorum. So each place that must be emptied before etcd
 * accepts a learner needs a tested successor of its own. A voter beyond the declared number needs none.
 */
function whyNoSuccessor(situation: PoolSituation): string | undefined {
  const unserved = situation.masters - servingIn(situation).length
  const needed = isLenient(situation) ? Math.min(1, unserved) : unserved
  const tested = successorsIn(situation).length
  if (
    tested + downIn(situation).filter((host) => hasLostData(host) && !isLenient(situation)).length >=
    needed
  )
    return undefined
  if (tested > 0)
    return `this etcd accepts a new member only once ${needed} are replaced, and too few spares are ready`
  return sparesIn(situation).length > 0 ? 'no spare is ready' : 'the cluster has no spare'
}

function problemOf(host: PoolHost): string {
  const [lostData, unfit] = [lostDataOf(host), currentReport(host)?.unfit]
  if (unfit) return `its etcd member does not serve, and ${unfit}`
  return lostData ? `it lost its data (${lostData})` : 'its etcd member does not serve'
}

function noteOf(situation: PoolSituation, host: PoolHost, { leave, inMs }: Verdict): HealingNote[] {
  if (clockOf(situation, host).brokenMs < noticeMs) return []
  const isSurplus = servingIn(situation).length >= situation.masters
  const next = isSurplus
    ? 'it will be removed'
    : hasLostData(host)
      ? 'it will join again'
      : 'a spare will take its place'
  const text = `${problemOf(host)}; ${leave ? `it is left alone: ${leave}` : next}`
  return [{ host: host.name, text, ...(inMs !== undefined && { inMs }) }]
}

const lacking = ({ self }: PoolSituation, why: string): HealingNote => ({
  host: self,
  text: `etcd lacks a member: ${why}`,
})

/** Any host that the leader reaches is better than a vacancy, even if another of its links is broken. */
function decideVacancy(situation: PoolSituation): Healing {
  const ready = candidatesIn(situation).filter((host) => isReachedByLeader(situation, host))
  const rejoining = sparesIn(situation).find(({ name }) => name === situation.record.rejoining)
  if (rejoining && !successorsIn(situation).includes(rejoining) && isWorthWaitingFor(situation, rejoining))
    return { notes: [{ host: rejoining.name, text: 'it lost its data, and is about to join again' }] }
  const [next] = rankSuccessors(situation, ready, (host) => readyMs(situation, host))
  if (!next) return leaveAlone(situation, 'no spare is ready')
  return {
    step: { do: 'add-learner', host: next.name },
    record: withLearner(situation.record, next.name),
    notes: [{ host: next.name, text: 'it is becoming a master' }],
  }
}

/** A host that would be the first choice keeps its place while it stands by and its links are tested. */
function isWorthWaitingFor(situation: PoolSituation, host: PoolHost): boolean {
  const { countedMs, healthyMs } = clockOf(situation, host)
  // It has no fingerprint while it checks its files.
  const isAlike = host.report?.fingerprint === undefined || isLikeMasters(situation, host)
  const isFirstChoice = isAlike && !situation.record.failures?.[host.name]
  return isFirstChoice && countedMs < rejoinsWithinMs && healthyMs < noticeMs
}
