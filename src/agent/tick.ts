import { setTimeout as sleep } from 'node:timers/promises'

export const tickMs = 400

/** The time from `nowMs` to the tick that is nearest to the end of a pause. Shorter pauses stay as they are. Pure. */
export function alignedPauseMs(pauseMs: number, nowMs: number): number {
  return pauseMs < tickMs ? pauseMs : Math.round((nowMs + pauseMs) / tickMs) * tickMs - nowMs
}

/**
 * The pause of a loop that also runs while the cluster is idle, give or take 200 ms. Its callers wake up on the same
 * ticks, because waking up costs more than most of their checks.
 */
export const tick = (pauseMs = tickMs): Promise<void> => sleep(alignedPauseMs(pauseMs, performance.now()))

/** Sleeps, but returns early once `signal` is aborted. Never throws. */
export const sleepUnlessAborted = (ms: number, signal: AbortSignal): Promise<void> =>
  sleep(ms, undefined, { signal }).catch(() => {})
