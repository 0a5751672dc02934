import { setTimeout as sleep } from 'node:timers/promises'

const everyMs = 400
let next: Promise<void> | undefined

/** A short pause for loops that only check a file. They share it, because waking up costs more than the check. */
export function tick(): Promise<void> {
  next ??= sleep(everyMs).then(() => {
    next = undefined
  })
  return next
}

/** Sleeps, but returns early once `signal` is aborted. Never throws. */
export const sleepUnlessAborted = (ms: number, signal: AbortSignal): Promise<void> =>
  sleep(ms, undefined, { signal }).catch(() => {})
