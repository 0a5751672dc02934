import { hasQuorum } from './majority.ts'
import type { MemberObservation, MemberStep } from './observation.ts'

/**
 * How long a member may serve nothing before its first restart, and how long a silent one may load its data or hang.
 * Doubled before each further restart.
 */
const stallTimeoutMs = 30_000
const silentTimeoutMs = 120_000
const maxTimeoutMs = 8 * 60_000

function isStuck(
  observed: MemberObservation,
  stalled: NonNullable<MemberObservation['stalled']>,
  id: string,
): boolean {
  if (!othersHaveQuorum(observed, id)) return false
  const first = stalled.silent ? silentTimeoutMs : stallTimeoutMs
  return stalled.ms >= Math.min(maxTimeoutMs, first * 2 ** stalled.restarts)
}

/** After this many useless restarts, its data must be the problem. */
const restartsBeforeRejoining = 2

/**
 * A member that receives the others' writes, serves nothing and is not helped by restarts joins again. One that is
 * cut off is restarted and keeps its data.
 */
export function whenStuck(observed: MemberObservation, id: string): MemberStep | undefined {
  const { stalled, storeReachable } = observed
  if (!stalled || !isStuck(observed, stalled, id)) return undefined
  const { ms, restarts, follows } = stalled
  const what = `the others have a quorum, but for ${Math.round(ms / 1000)} s the member has served nothing`
  if (follows && restarts >= restartsBeforeRejoining && storeReachable) {
    return { do: 'set-aside', reason: `${what}, though it follows them, and restarts have not helped` }
  }
  return { do: 'restart', reason: `${what} and has not caught up` }
}

/** Whether the voters other than `id` have a majority on their own. */
export function othersHaveQuorum(observed: MemberObservation, id: string): boolean {
  const voters = observed.cluster?.members.filter((member) => !member.isLearner) ?? []
  const healthy = voters.filter((member) => member.healthy && member.id !== id)
  return (observed.cluster?.quorum ?? false) && hasQuorum(voters.length, healthy.length)
}
