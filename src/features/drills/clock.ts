/**
 * Milliseconds since the epoch that never jump: the wall clock at the start of this process plus a monotonic count.
 * All measurements of a drill use this clock.
 */
export const nowMs = (): number => performance.timeOrigin + performance.now()

/** Waits. `signal` ends the wait early without an error. */
export const sleep = (ms: number, signal?: AbortSignal): Promise<void> =>
  new Promise((resolve) => {
    if (signal?.aborted) return resolve()
    const end = (): void => {
      clearTimeout(timer)
      signal?.removeEventListener('abort', end)
      resolve()
    }
    const timer = setTimeout(end, Math.max(0, ms))
    signal?.addEventListener('abort', end)
  })

/** Milliseconds as people read them. */
export const seconds = (ms: number | undefined): string =>
  ms === undefined ? 'not reached' : `${(ms / 1000).toFixed(2)} s`
