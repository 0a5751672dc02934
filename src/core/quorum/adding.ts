import { hasQuorum } from './majority.ts'
import type { ClusterView, LearnerAhead, MemberStep, ViewedMember } from './observation.ts'

/**
 * The machine may be replaced in a moment, and removing a member blocks the leader while it still has connections to
 * it.
 */
const goneMachineMs = 10_000
/** A learner does not answer before it has received all data. */
const learnerTimeoutMs = 5 * 60_000
const maxLearnerTimeoutMs = 40 * 60_000

/** What a joining seat's agent remembers about another seat's learner between observations. */
export interface LearnerWatch {
  /** Consecutive learners that were removed before they voted. */
  removed: number
  learner?: { id: string; sinceMs: number; silentSinceMs?: number }
}

export function watchLearner(
  { removed, learner: before }: LearnerWatch,
  members: readonly ViewedMember[],
  nowMs: number,
): LearnerWatch {
  const learner = members.find(({ isLearner }) => isLearner)
  if (learner && learner.id === before?.id) {
    const { silentSinceMs = nowMs, ...known } = before
    return { removed, learner: learner.answers ? known : { ...known, silentSinceMs } }
  }
  const votes = members.some(({ id }) => id === before?.id)
  return {
    removed: before ? (votes ? 0 : removed + 1) : removed,
    ...(learner ? { learner: { id: learner.id, sinceMs: nowMs } } : {}),
  }
}

/** What prevents adding this seat as a learner: something to wait for, or something to remove. */
export function whyNotAdd(cluster: ClusterView, ahead: LearnerAhead | undefined): MemberStep | undefined {
  const learner = cluster.members.find((member) => member.isLearner)
  if (learner) return waitOrRemove(learner.id, ahead)
  // etcd refuses a new member if the answering ones are not a majority of the voters plus one (etcd 3.6.16
  // server/etcdserver, mayAddMember). Answering is enough for that.
  const voters = cluster.members.length
  const away = cluster.members.filter(({ answers }) => !answers)
  const [first] = away
  if (!first || hasQuorum(voters + 1, voters - away.length)) return undefined
  return { do: 'wait', reason: `etcd adds no member while voter ${first.name || first.id} does not answer` }
}

/**
 * etcd accepts one learner at a time (`--max-learners` is 1 and must be equal on all members, because each checks it
 * when it applies the change). A learner that never votes would keep out all other seats. It does not count for the
 * quorum, so it can be removed, and its seat joins again later. After each removal this seat waits twice as long,
 * because two slow seats would otherwise remove each other's learners forever.
 */
function waitOrRemove(id: string, ahead: LearnerAhead | undefined): MemberStep {
  if (ahead?.machineGone && ahead.silentMs >= goneMachineMs) {
    return { do: 'remove-members', ids: [id], reason: 'the machine of this learner is gone, and others wait' }
  }
  const timeoutMs = Math.min(maxLearnerTimeoutMs, learnerTimeoutMs * 2 ** (ahead?.removed ?? 0))
  if (ahead && ahead.ms >= timeoutMs) {
    const reason = `this learner does not vote after ${Math.round(ahead.ms / 1000)} s, and others wait`
    return { do: 'remove-members', ids: [id], reason }
  }
  return { do: 'wait', reason: `learner ${id} joins first: etcd takes one at a time` }
}
