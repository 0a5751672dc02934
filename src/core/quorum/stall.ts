import type { MemberObservation } from './observation.ts'

/** A member's progress according to its own process, without consensus. */
export interface Progress {
  /** Log entries that it has applied. */
  applied: number
  /** It is receiving or loading a snapshot, or defragmenting. It applies nothing meanwhile, possibly for minutes. */
  busy: boolean
}

/** What is remembered about a member between observations. */
export interface Stall {
  /** Since it last served. */
  restarts: number
  /** Since when it has made no progress, its progress then, and the others' progress at that time. */
  still?: { sinceMs: number; applied: number | undefined; othersThen: number }
}

interface StallObservation {
  healthy: boolean
  quorum: boolean
  /** Progress of the furthest member. */
  others: number
  /** Undefined while the member loads its data or hangs. */
  progress: Progress | undefined
  nowMs: number
}

/** A member that is fewer log entries behind catches up immediately. */
const maxLagEntries = 1_000

/** Judges a member that runs as a pod. It is not stalled if it serves, is catching up, or has no one to follow. */
export function observeStall(
  { restarts, still: before }: Stall,
  { healthy, quorum, others, progress, nowMs }: StallObservation,
): { stall: Stall; stalled?: NonNullable<MemberObservation['stalled']> } {
  if (healthy) return { stall: { restarts: 0 } }
  if (!quorum || progress?.busy) return { stall: { restarts } }
  const applied = progress?.applied
  const began = { sinceMs: nowMs, applied, othersThen: others }
  const silenceChanged = (before?.applied === undefined) !== (applied === undefined)
  // A member that keeps up with the others but serves nothing is no longer catching up.
  const isCatchingUp =
    applied !== undefined && applied !== before?.applied && others - applied > maxLagEntries
  const still = !before || isCatchingUp || silenceChanged ? began : { ...before, applied }
  // A restarted member first applies its own log again. Only later writes prove that it hears the others.
  const follows = applied !== undefined && applied > still.othersThen
  return {
    stall: { restarts, still },
    stalled: { ms: nowMs - still.sinceMs, restarts, silent: progress === undefined, follows },
  }
}

/** Its process was just stopped. It gets more time than before. */
export const restarted = ({ restarts }: Stall): Stall => ({ restarts: restarts + 1 })
