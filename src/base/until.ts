import { setTimeout as sleep } from 'node:timers/promises'

export interface WaitOptions {
  timeoutMs: number
  /** The pause between two looks. */
  everyMs: number
  /** Once it is aborted there are no more pauses, so the next look has to end the wait. */
  wakeOn?: AbortSignal
}

/**
 * Looks until `look` returns anything but undefined or false. The last look begins once the time is over, so a process
 * that was suspended does not give up on an old answer. It gets `isLast`, so that it can throw its own reason.
 * @returns undefined if the time ran out
 */
export async function until<T>(
  look: (isLast: boolean) => T | undefined | false | Promise<T | undefined | false>,
  { timeoutMs, everyMs, wakeOn }: WaitOptions,
): Promise<T | undefined> {
  const deadline = performance.now() + timeoutMs
  for (;;) {
    const isLast = performance.now() >= deadline
    const seen = await look(isLast)
    if (seen !== undefined && seen !== false) return seen
    if (isLast) return undefined
    await sleep(everyMs, undefined, { signal: wakeOn }).catch(() => {})
  }
}

/**
 * Repeats an action until it no longer throws.
 * @param isFinal says which errors are not worth another attempt
 * @throws the last error
 */
export async function retry<T>(
  attempt: () => Promise<T>,
  patience: WaitOptions,
  isFinal: (error: unknown) => boolean = () => false,
): Promise<T> {
  const done = await until(async (isLast) => {
    try {
      return { result: await attempt() }
    } catch (error) {
      if (isLast || isFinal(error)) throw error
      return undefined
    }
  }, patience)
  return done?.result as T
}

/**
 * Waits while `obstacle` names a reason.
 * @returns the last reason if the time ran out
 */
export async function untilClear(
  obstacle: () => string | undefined | Promise<string | undefined>,
  { progress, ...patience }: WaitOptions & { progress?: (reason: string) => void },
): Promise<string | undefined> {
  let reason: string | undefined
  await until(async () => {
    reason = await obstacle()
    if (reason !== undefined) progress?.(reason)
    return reason === undefined
  }, patience)
  return reason
}
