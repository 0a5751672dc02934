import { isDeepStrictEqual } from 'node:util'
import { isObject } from '../../base/shape.ts'
import { valueAt } from '../../spec/value-at.ts'
import { isLargeInteger } from './exact-json.ts'
import { type AnyObject, groupOf, type Item, isDerived, nameOf, portable, typeOf } from './objects.ts'
import type { Contents, Unreadable } from './read-namespace.ts'

/** Compares a live namespace with a snapshot. Pure. */

export interface FieldChange {
  /** Such as `spec.replicas`. */
  path: string
  /** In the snapshot. Missing if the field was not set. */
  before?: unknown
  after?: unknown
}

export interface ObjectChange {
  /** In kubectl notation, such as `deployment.apps/shop`. */
  object: string
  change: 'deleted' | 'changed' | 'added'
  fields: FieldChange[]
}

export interface NamespaceDiff {
  changes: ObjectChange[]
  unreadable: (Unreadable & { in: 'snapshot' | 'cluster' })[]
}

const hidden = '(hidden)'
/** This annotation repeats the other fields, including a Secret's values. */
const lastApplied = 'metadata.annotations.kubectl.kubernetes.io/last-applied-configuration'

function differences(before: unknown, after: unknown, path: string): FieldChange[] {
  // Older apiservers write null for an unset timestamp.
  if (isDeepStrictEqual(before ?? null, after ?? null) || path === lastApplied) return []
  if (Array.isArray(before) && Array.isArray(after) && before.length === after.length)
    return before.flatMap((one, index) => differences(one, after[index], `${path}[${index}]`))
  const [one = {}, other = {}] = [before, after]
  const keys = isObject(one) && isObject(other) ? Object.keys({ ...one, ...other }) : []
  if (!isObject(one) || !isObject(other) || keys.length === 0 || [one, other].some(isLargeInteger))
    return [{ path, before, after }]
  return keys.flatMap((key) =>
    differences(valueAt(one, [key]), valueAt(other, [key]), path === '' ? key : `${path}.${key}`),
  )
}

/** For a Secret, only labels and the type are shown, because tools copy its values into annotations. */
export function changedFields(before: AnyObject, after: AnyObject, showsSecrets = false): FieldChange[] {
  const fields = differences(portable(before), portable(after), '')
  if (showsSecrets || typeOf(before) !== 'secret') return fields
  return fields.map((field) =>
    /^(data|metadata\.annotations)\b/.test(field.path)
      ? {
          path: field.path,
          before: field.before === undefined ? undefined : hidden,
          after: field.after === undefined ? undefined : hidden,
        }
      : field,
  )
}

/** The objects that must be created explicitly. Omits those that Kubernetes derives or is deleting. */
export function ownItems({ items }: Pick<Contents, 'items'>, isPast = true): Item[] {
  const services = items.map(({ object }) => object).filter((object) => typeOf(object) === 'service')
  // A terminating PVC is still in use for as long as its pod runs.
  const counts = (object: AnyObject): boolean =>
    !object.metadata.deletionTimestamp || (isPast && typeOf(object) === 'persistentvolumeclaim')
  return items.filter(({ object }) => counts(object) && !isDerived(object, services))
}

const isAmong = (unreadable: readonly Unreadable[], object: AnyObject): boolean =>
  unreadable.some(({ type }) => type === typeOf(object) || type === groupOf(object.apiVersion))

export function diffNamespace(past: Contents, live: Contents, showsSecrets: boolean): NamespaceDiff {
  const unreadable = [
    ...past.unreadable.map((one) => ({ ...one, in: 'snapshot' as const })),
    ...live.unreadable.map((one) => ({ ...one, in: 'cluster' as const })),
  ]
  const byName = (side: Contents): Map<string, AnyObject> => {
    const objects = [
      ...(side.namespace ? [side.namespace] : []),
      ...ownItems(side, side === past).map(({ object }) => object),
    ]
    return new Map(
      objects.filter((object) => !isAmong(unreadable, object)).map((object) => [nameOf(object), object]),
    )
  }
  const [earlier, later] = [byName(past), byName(live)]
  const changes = [...new Set([...earlier.keys(), ...later.keys()])]
    .sort()
    .flatMap((object): ObjectChange[] => {
      const [before, after] = [earlier.get(object), later.get(object)]
      if (!before || !after) return [{ object, change: before ? 'deleted' : 'added', fields: [] }]
      const fields = changedFields(before, after, showsSecrets)
      return fields.length > 0 ? [{ object, change: 'changed', fields }] : []
    })
  return { changes, unreadable }
}
