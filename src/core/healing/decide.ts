import { majority } from '../quorum/majority.ts'
import { betterLeaderIn, isOnlyJoining } from './better-leader.ts'
import type { HealingNote } from './leadership.ts'
import {
  currentReport,
  downIn,
  hasVacancy,
  learnerIn,
  linkBetween,
  manualChangeIn,
  namesOf,
  type PoolHost,
  rivalIn,
  sparesIn,
  votersIn,
  whyPaused,
  workingIn,
} from './pool.ts'
import { settledRecord, withLearner, withRemoval, withTakeover } from './record.ts'
import { decideRemoval, noteOf } from './removal.ts'
import { hasMastersKeys, isLikeMasters, rankSpares } from './replacement.ts'
import {
  candidatesIn,
  type Healing,
  isLenient,
  isReachedByLeader,
  joinersIn,
  type PoolSituation,
  readyMs,
  replacementsIn,
} from './situation.ts'
import { clockOf, noticeMs } from './watch.ts'

/** How long an administrator has between two steps of a manual change, such as `member remove` and `member add`. */
const manualChangeMs = 60 * 60_000
/** How long a learner has to catch up. The database may be large. */
const learnsWithinMs = 10 * 60_000
/** How long kubelet needs to start a learner. */
const startsWithinMs = 60_000
/** How long a host that lost its data has to stop its control plane and rejoin, before a spare replaces it. */
const rejoinsWithinMs = 2 * 60_000

/**
 * Decides the next etcd membership change on existing hosts. docs/reference/healing.md lists the rules.
 *
 * A failover has three steps: remove the failed voter, add a spare as a learner, and promote it. Removal comes first
 * because etcd rejects a learner while one of three voters is down. It is also the risky step: until then, the failed
 * voter could come back and preserve quorum. So most of the rules guard the removal; see removal.ts.
 *
 * The record is stored by compare-and-swap before a removal or an addition. That lets the next leader finish the
 * failover, and distinguish it from an administrator's unfinished change, which healing must not interfere with.
 */
export function decideHealing(situation: PoolSituation): Healing {
  const pause = whyPaused(situation)
  const transfer = isOnlyJoining(situation) && !rivalIn(situation) ? decideTransfer(situation) : undefined
  if (transfer) return transfer
  if (pause) return leaveAlone(situation, pause)
  const record = settledRecord(situation, situation.isDrilled)
  const next = decideMembers({ ...situation, record: record ?? situation.record })
  return { record, ...next }
}

function decideMembers(situation: PoolSituation): Healing {
  const change = manualChangeIn(situation)
  if (change) return waitForAdministrator(situation, change)
  const transfer = decideTransfer(situation)
  if (transfer) return transfer
  const learner = learnerIn(situation)
  if (learner) return decideLearner(situation, learner)
  if (!hasVacancy(situation)) return decideRemoval(situation)
  if (wasLeftAlone(situation)) {
    const { record } = situation
    // The next learner is the administrator's, even on the same host.
    const forgotten = record.lastLearner && { record: { ...record, lastLearner: undefined } }
    return { ...waitForAdministrator(situation, leftAlone), ...forgotten }
  }
  if (acceptsLearner(situation)) return decideVacancy(situation)
  const removal = decideRemoval(situation)
  const why = `it rejects new members while ${namesOf(downIn(situation)).join(' or ')} is down`
  return { ...removal, notes: [...removal.notes, vacancyNote(situation, why)] }
}

function decideTransfer(situation: PoolSituation): Healing | undefined {
  const { name, member } = betterLeaderIn(situation, situation.self) ?? {}
  if (!name || !member || situation.betterLeader.countedMs < noticeMs) return undefined
  return { step: { do: 'transfer-leadership', host: name, id: member.id }, notes: [] }
}

function leaveAlone(situation: PoolSituation, leave: string): Healing {
  const notes = downIn(situation).flatMap((host) => noteOf(situation, host, { leave }))
  return { notes: hasVacancy(situation) ? [...notes, vacancyNote(situation, leave)] : notes }
}

function waitForAdministrator(situation: PoolSituation, change: string): Healing {
  const { self, record, afterMs, foreignChange } = situation
  const notes = downIn(situation).flatMap((host) => noteOf(situation, host, { leave: change }))
  const text = `${change}, so it is on hold. Finish your change, or run \`holdfast update cluster --yes\``
  // Never grow a single voter: two voters both have to be up, so they would fail twice as often.
  if (votersIn(situation).length === 1 || rivalIn(situation))
    return { notes: [...notes, { host: self, text, needsOperator: true }] }
  const inMs = Math.max(manualChangeMs, afterMs) - foreignChange.countedMs
  if (inMs <= 0 || hasJoinFailed(situation)) return { record: withTakeover(record), notes }
  return {
    notes: [
      ...notes,
      { host: self, text: `${text}. Otherwise healing takes over`, inMs, needsOperator: true },
    ],
  }
}

/** An administrator's learner has had a learner's time, a broken link keeps it from catching up, and a spare is ready. */
function hasJoinFailed(situation: PoolSituation): boolean {
  const [learner, leader] = [
    learnerIn(situation),
    situation.hosts.find(({ name }) => name === situation.self),
  ]
  if (!learner || !leader || isReachedByLeader(situation, learner)) return false
  // A refused connection alone may mean that the administrator has not started it yet.
  const isCutOff = linkBetween(leader, learner) === 'silent' || linkBetween(learner, leader) !== 'open'
  const isOverdue = clockOf(situation, learner).countedMs >= Math.max(learnsWithinMs, situation.afterMs)
  return isCutOff && isOverdue && candidatesIn(situation).length > 0
}

/** etcd counts its own peer connections, not the agent's. A leader is connected to a quorum, whatever its agent sees. */
function acceptsLearner(situation: PoolSituation): boolean {
  const voters = votersIn(situation).length
  const connected = Math.max(workingIn(situation).length, majority(voters))
  return connected === voters || (isLenient(situation) && connected >= majority(voters + 1))
}

/**
 * An administrator has left a single voter during a failover. etcd adds one voter at a time, so one more failure could
 * stop it at two, which both have to be up. Healing takes that risk only to undo its own removals.
 */
const wasLeftAlone = (situation: PoolSituation): boolean =>
  votersIn(situation).length === 1 && situation.masters > 2 && !situation.record.leavesOneVoter

const leftAlone = 'healing did not reduce etcd to a single voter'

function decideLearner(situation: PoolSituation, host: PoolHost): Healing {
  const { name, member: { id = '', state, serves } = {} } = host
  const notes = [{ host: name, text: 'it is becoming a master' }]
  const remove = (why: string, isFailure: boolean): Healing => ({
    step: { do: 'remove', host: name, id, why },
    record: withRemoval(situation, host, isFailure),
    notes: [],
  })
  // A stalled agent may have added this learner after the vacancy was filled.
  if (votersIn(situation).length >= situation.masters) return remove('etcd has all its voters', false)
  const isChecked = currentReport(host)?.keys !== undefined
  if (isChecked && !hasMastersKeys(situation, host)) return remove("its keys differ from the masters'", false)
  const { countedMs } = clockOf(situation, host)
  const isUnreachable = !host.isReporting || !isReachedByLeader(situation, host)
  if (countedMs >= Math.max(learnsWithinMs, situation.afterMs))
    return remove('it did not catch up as a learner', true)
  if (isUnreachable && countedMs >= startsWithinMs && joinersIn(situation).length > 0)
    return remove('it is unreachable as a learner, and another host is ready', true)
  // etcd accepts only one learner, so this one must not keep an administrator from adding theirs.
  if (name === situation.record.lastLearner && wasLeftAlone(situation))
    return countedMs < startsWithinMs ? leaveAlone(situation, leftAlone) : remove(leftAlone, false)
  // Requires a response, because etcd would also promote a learner that died after catching up.
  return {
    ...(state === 'learner' && serves && isChecked && { step: { do: 'promote', host: name, id } }),
    notes,
  }
}

const vacancyNote = ({ self }: PoolSituation, why: string): HealingNote => ({
  host: self,
  text: `etcd is missing a member: ${why}`,
})

function decideVacancy(situation: PoolSituation): Healing {
  const rejoining = sparesIn(situation).find(({ name }) => name === situation.record.rejoining)
  if (rejoining && !replacementsIn(situation).includes(rejoining) && isWorthWaitingFor(situation, rejoining))
    return { notes: [{ host: rejoining.name, text: 'it lost its data, and is about to rejoin' }] }
  const [next] = rankSpares(situation, joinersIn(situation), (host) => readyMs(situation, host))
  if (!next) return leaveAlone(situation, 'no spare is ready')
  return {
    step: { do: 'add-learner', host: next.name },
    record: withLearner(situation.record, next.name),
    notes: [{ host: next.name, text: 'it is becoming a master' }],
  }
}

/** The vacancy is held for a first-choice host while it switches to standby and its connectivity is tested. */
function isWorthWaitingFor(situation: PoolSituation, host: PoolHost): boolean {
  const { countedMs, healthyMs } = clockOf(situation, host)
  // It has no fingerprint while it checks its files.
  const isAlike = host.report?.fingerprint === undefined || isLikeMasters(situation, host)
  const isFirstChoice = isAlike && !situation.record.failures?.[host.name]
  return isFirstChoice && countedMs < rejoinsWithinMs && healthyMs < noticeMs
}
