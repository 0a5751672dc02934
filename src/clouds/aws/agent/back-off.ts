import { messageOf } from '../../../base/errors.ts'

const growth = 1.5

/**
 * Asks less and less often while the answer stays the same, and repeats the last answer in between, failures included.
 * AWS limits the calls of a whole account, and the agent's parts ask several times a second.
 */
export function withBackOff<T>(
  ask: () => Promise<T>,
  { firstMs, longestMs }: { firstMs: number; longestMs: number },
  now: () => number = () => performance.now(),
): () => Promise<T> {
  let last: { answer: Promise<T>; untilMs: number } | undefined
  let said: string | undefined
  let pauseMs = firstMs

  const remember = (current: NonNullable<typeof last>, text: string): void => {
    pauseMs = text === said ? Math.min(growth * pauseMs, longestMs) : firstMs
    said = text
    current.untilMs = now() + pauseMs
  }

  return () => {
    if (last && now() < last.untilMs) return last.answer
    const current = { answer: ask(), untilMs: Number.POSITIVE_INFINITY }
    last = current
    current.answer.then(
      (value) => remember(current, JSON.stringify(value) ?? ''),
      (error: unknown) => remember(current, messageOf(error)),
    )
    return current.answer
  }
}
