const minTimeoutMs = 5 * 60_000
/** A busy disk, or a tunnel that slows bulk transfers down. */
const slowestBytesPerSecond = 2 * 1024 ** 2

/** The timeout for one pass over `sizeBytes` of data: copying, sending, hashing or encrypting it. */
export const timeLimitMs = (sizeBytes: number): number =>
  minTimeoutMs + Math.ceil((sizeBytes / slowestBytesPerSecond) * 1000)

/** Stops waiting for `work` after `limitMs`. The work itself continues, and its outcome is ignored. */
export function within<T>(
  limitMs: number,
  work: Promise<T>,
  late: () => Error = () => new Error(`no response within ${Math.round(limitMs / 1000)} s`),
): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(late()), limitMs)
    work.then(resolve, reject).finally(() => clearTimeout(timer))
  })
}

/** Fails once it has waited `limitMs` for the next part. The caller closes the source. */
export async function* unlessStalled<T>(limitMs: number, source: AsyncIterable<T>): AsyncGenerator<T> {
  const parts = source[Symbol.asyncIterator]()
  const stalled = () => new Error(`no data for ${limitMs / 1000} s`)
  for (;;) {
    const { done, value } = await within(limitMs, parts.next(), stalled)
    if (done) return
    yield value
  }
}

/** RFC 3339 in whole seconds, like Kubernetes timestamps: `2026-01-02T03:04:05Z`. */
export const timestamp = (ms: number = Date.now()): string =>
  new Date(ms).toISOString().replace(/\.\d+Z$/, 'Z')
