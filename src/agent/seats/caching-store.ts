import type { StateStore } from '../../state/store/store.ts'

/** How long the cache is bypassed after `wake`. */
const awakeMs = 20_000

/**
 * Parts of the agent read the same few records every few seconds, and some stores charge for each request. This store
 * caches responses while the cluster is idle. Conditional writes are still checked by the real store.
 */
interface CachingStore extends StateStore {
  /** Bypasses the cache for a while, because the cluster is changing. */
  wake(): void
}

/** @param restMs the maximum age of a cached response; 0 disables the cache. @action keep-files */
export function cachingStore(
  store: StateStore,
  restMs: number,
  now: () => number = () => performance.now(),
): CachingStore {
  /** By key, or by prefix, which ends with a slash. */
  const answers = new Map<string, { answer: Promise<unknown>; atMs: number }>()
  let wokenMs = now()

  function read<T>(name: string, ask: () => Promise<T>): Promise<T> {
    const last = answers.get(name)
    if (last && now() - wokenMs > awakeMs && now() - last.atMs < restMs) return last.answer as Promise<T>
    const answer = ask()
    answers.set(name, { answer, atMs: now() })
    answer.catch(() => answers.delete(name))
    return answer
  }

  /** A failed write invalidates the cache too, because it may have conflicted with a newer record. */
  const forget = (key: string) => () => {
    for (const name of answers.keys()) if (key.startsWith(name)) answers.delete(name)
  }

  return {
    location: store.location,
    get: (key) => read(key, () => store.get(key)),
    entries: (prefix) => read(prefix, () => store.entries(prefix)),
    list: (prefix) => store.list(prefix),
    put: (key, value, condition) => store.put(key, value, condition).finally(forget(key)),
    delete: (key, condition) => store.delete(key, condition).finally(forget(key)),
    wake() {
      wokenMs = now()
    },
  }
}
