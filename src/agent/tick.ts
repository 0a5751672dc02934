import { setTimeout as sleep } from 'node:timers/promises'

export const tickMs = 1_000

/** The time from `nowMs` to the tick that is nearest to the end of a pause. Shorter pauses stay as they are. Pure. */
export function alignedPauseMs(pauseMs: number, nowMs: number): number {
  return pauseMs < tickMs ? pauseMs : Math.round((nowMs + pauseMs) / tickMs) * tickMs - nowMs
}

/** By their end. Separate timers would fire a millisecond apart, and each would wake the process. */
const timers = new Map<number, Promise<void>>()

/**
 * The pause of a loop that also runs while the cluster is idle, give or take half a tick. Its callers wake up
 * together, because waking up costs more than most of their checks.
 */
export function tick(pauseMs = tickMs): Promise<void> {
  const nowMs = Math.round(performance.now())
  const endMs = nowMs + alignedPauseMs(pauseMs, nowMs)
  const timer = timers.get(endMs) ?? sleep(endMs - nowMs).then(() => void timers.delete(endMs))
  timers.set(endMs, timer)
  return timer
}

/** Like `setInterval`, but on the ticks. It does not keep the process alive. */
export function every(pauseMs: number, check: () => unknown): void {
  void sleep(alignedPauseMs(pauseMs, performance.now()), undefined, { ref: false }).then(() => {
    every(pauseMs, check)
    check()
  })
}

const waiters = new Set<() => void>()
let wakes = 0

/**
 * The pause of one loop that only looks at this machine, and should react at once. `wakeLoops` ends it early, and
 * skips the next one if the loop was busy.
 */
export function wakeablePause(pauseMs = 2 * tickMs): () => Promise<void> {
  let seen = wakes
  return async () => {
    const { promise, resolve } = Promise.withResolvers<void>()
    waiters.add(resolve)
    if (seen === wakes) await Promise.race([promise, tick(pauseMs)])
    waiters.delete(resolve)
    seen = wakes
  }
}

export function wakeLoops(): void {
  wakes += 1
  for (const wake of waiters) wake()
}

/** Sleeps, but returns early once `signal` is aborted. Never throws. */
export const sleepUnlessAborted = (ms: number, signal: AbortSignal): Promise<void> =>
  sleep(ms, undefined, { signal }).catch(() => {})
