import { type PutCondition, StoreConflictError } from './store.ts'

/**
 * The rule of compare-and-swap, shared by all stores.
 * @param found the key's current revision; undefined if it does not exist.
 * @throws StoreConflictError
 */
export function checkCondition(
  key: string,
  found: number | undefined,
  condition: PutCondition | undefined,
): void {
  if (!condition) return
  if ('ifAbsent' in condition) {
    if (found !== undefined) throw new StoreConflictError(key, `${key} already exists, at revision ${found}`)
    return
  }
  if (found !== condition.ifRevision) {
    const now = found === undefined ? 'it does not exist' : `it is at revision ${found}`
    throw new StoreConflictError(key, `${key} was expected at revision ${condition.ifRevision}, but ${now}`)
  }
}
