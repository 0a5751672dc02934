import { HoldfastError } from '../../base/errors.ts'
import type { Format } from '../../base/format.ts'
import type { StateStore } from './store.ts'

/** Changes a record that exists. */
export async function changeRecord<T>(
  store: StateStore,
  key: string,
  format: Format<T>,
  next: (value: T) => NoInfer<T>,
): Promise<void> {
  const stored = await store.get(key)
  if (!stored) throw new HoldfastError('store-corrupt', `The state store has no ${key}`)
  await store.put(key, format.write(next(format.parse(stored.value, key))), { ifRevision: stored.revision })
}
