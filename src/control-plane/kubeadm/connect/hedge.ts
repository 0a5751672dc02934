import { setTimeout as sleep } from 'node:timers/promises'

/**
 * A hedged request: if `first` fails or has no answer after its head start, the others are asked too. The first answer counts.
 * @throws the error of `first`, if none answers
 */
export async function hedge<T>(
  first: Promise<T>,
  others: () => Promise<T>[],
  headStartMs: number,
): Promise<T> {
  const answered = first.then((answer) => ({ answer }))
  const early = await Promise.race([answered, sleep(headStartMs, undefined, { ref: false })]).catch(() => {})
  if (early) return early.answer
  return Promise.any([first, ...others()]).catch(({ errors }: AggregateError) => Promise.reject(errors[0]))
}
