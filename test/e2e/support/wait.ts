import { setTimeout as sleep } from 'node:timers/promises'

/** Retries until it stops throwing. After the time limit, throws the last reason. */
export async function eventually<T>(
  what: string,
  timeoutMs: number,
  look: () => Promise<T>,
  everyMs = 500,
): Promise<T> {
  const until = performance.now() + timeoutMs
  for (;;) {
    try {
      return await look()
    } catch (error) {
      if (performance.now() > until) {
        const reason = error instanceof Error ? error.message : String(error)
        throw new Error(`${what}: not within ${timeoutMs / 1000} s; the last reason: ${reason}`, {
          cause: error,
        })
      }
      await sleep(everyMs)
    }
  }
}

/** Checks a condition repeatedly for the whole time, and throws at the first failure. */
export async function throughout(forMs: number, look: () => Promise<void>, everyMs = 500): Promise<void> {
  const until = performance.now() + forMs
  do {
    await look()
    await sleep(everyMs)
  } while (performance.now() < until)
}

/** Throws if the value is missing. */
export function defined<T>(value: T | undefined, what: string): T {
  if (value === undefined) throw new Error(`there is no ${what}`)
  return value
}
