/** By default, sshd starts dropping connections at ten concurrent logins (`MaxStartups`). A jump host sees them all. */
export const hostsAtOnce = 8

/**
 * Runs `action` for at most `limit` items at a time, and returns the results in the order of the items.
 * After a failure it starts no more. It throws the first error once the running actions have settled, so that none
 * outlives the caller's lock or cleanup.
 */
export async function mapLimit<T, R>(
  items: readonly T[],
  limit: number,
  action: (item: T) => Promise<R>,
): Promise<R[]> {
  const results: R[] = []
  const errors: unknown[] = []
  const queue = items.entries()
  async function work(): Promise<void> {
    for (const [index, item] of queue) {
      if (errors.length > 0) return
      try {
        results[index] = await action(item)
      } catch (error) {
        errors.push(error)
      }
    }
  }
  await Promise.all(Array.from({ length: Math.min(limit, items.length) }, work))
  if (errors.length > 0) throw errors[0]
  return results
}

/**
 * Runs `limit` actions at a time, but delays none for more than `maxDelayMs`. Quick requests then share a few
 * connections, and one that hangs does not hold up the rest. Only the time that this process is idle counts as a delay,
 * because more connections would not help a busy one.
 */
export function softLimit(limit: number, maxDelayMs: number): <T>(action: () => Promise<T>) => Promise<T> {
  const waiting = new Set<() => void>()
  let running = 0
  const turn = (): Promise<void> =>
    new Promise((resolve) => {
      const deadline = performance.nodeTiming.idleTime + maxDelayMs
      let timer = setTimeout(startIfLate, maxDelayMs)
      function startIfLate(): void {
        const leftMs = deadline - performance.nodeTiming.idleTime
        if (leftMs > 0) timer = setTimeout(startIfLate, leftMs)
        else start()
      }
      function start(): void {
        clearTimeout(timer)
        waiting.delete(start)
        running += 1
        resolve()
      }
      if (running < limit) start()
      else waiting.add(start)
    })
  return async (action) => {
    await turn()
    try {
      return await action()
    } finally {
      running -= 1
      const [next] = waiting
      next?.()
    }
  }
}
