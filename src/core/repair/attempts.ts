/** When an agent repeats an automatic action, and when it gives up. Times are on one monotonic clock. */

export const maxAttempts = 3

export interface Backoff {
  /** The time that the first attempt gets to show its effect. It doubles with each further one. */
  backoffMs: number
  /** An attempt has had its effect once there has been no evidence for this long. */
  stableMs: number
}

/** What is remembered about one action until it has had its effect. */
export interface Attempts {
  /** By cause, so that evidence that alternates between two causes does not start over. */
  counts: Record<string, number>
  lastAttemptMs?: number | undefined
  /** The cause at the last observation, if it found any. */
  cause?: string | undefined
  /** When that last changed. */
  sinceMs: number
}

const maxCauses = 8

/** @param cause identifies the evidence. Undefined if there is none. */
export function withObservation(
  before: Attempts | undefined,
  cause: string | undefined,
  { stableMs }: Backoff,
  nowMs: number,
): Attempts | undefined {
  const attempts =
    before && before.cause === cause ? before : { counts: {}, ...before, cause, sinceMs: nowMs }
  const isOver = attempts.lastAttemptMs === undefined || nowMs - attempts.sinceMs >= stableMs
  return cause === undefined && isOver ? undefined : attempts
}

/** @param afterMs how long the evidence has to last, before the first attempt and after each one */
export function decideAttempt(
  { counts, cause = '', sinceMs, lastAttemptMs = Number.NEGATIVE_INFINITY }: Attempts,
  { backoffMs, afterMs }: { backoffMs: number; afterMs: number },
  nowMs: number,
): 'wait' | 'act' | 'give-up' {
  const count = counts[cause] ?? 0
  if (nowMs - Math.max(sinceMs, lastAttemptMs) < afterMs) return 'wait'
  const isLast = count >= maxAttempts
  if (nowMs - lastAttemptMs < backoffMs * 2 ** (isLast ? 0 : Math.max(0, count - 1))) return 'wait'
  return isLast ? 'give-up' : 'act'
}

export function withAttempt(attempts: Attempts, nowMs: number): Attempts {
  const { counts, cause = '' } = attempts
  const kept = Object.fromEntries(Object.entries(counts).slice(-maxCauses))
  return { ...attempts, counts: { ...kept, [cause]: (counts[cause] ?? 0) + 1 }, lastAttemptMs: nowMs }
}
