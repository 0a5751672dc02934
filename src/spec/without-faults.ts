import type { z } from 'zod'
import { fieldsAt, meantField, valueAt } from './schema-problems.ts'
import type { Path } from './yaml-source.ts'

/** Other checks depend on these fields. Guessing their values would invent problems. */
const foundations = [
  'cloud',
  'zones',
  'role',
  'size',
  'seat',
  'name',
  'cluster',
  'metadata',
  'spec',
  'networking',
  'hosts',
]

/** A fault in one entry would remove its whole list. */
const isFoundation = (field: string, path: Path): boolean =>
  (foundations.includes(field) && path.length <= 2) ||
  (foundations.includes(String(path[1])) && typeof path[2] === 'number')

/**
 * Returns a copy of a document without its invalid fields, so that the rest can be checked too. Returns undefined if
 * too much depends on them.
 */
export function withoutInvalidFields(value: unknown, error: z.ZodError, schema: z.ZodType): unknown {
  const copy: unknown = structuredClone(value)
  const faults = error.issues.flatMap((issue): { path: Path; field: string }[] => {
    const path = issue.path.map((part) => (typeof part === 'symbol' ? String(part) : part))
    if (issue.code !== 'unrecognized_keys') return [{ path, field: String(path[1] ?? path[0] ?? 'spec') }]
    const present = valueAt(copy, path)
    return issue.keys.map((key) => {
      const meant = meantField(key, fieldsAt(schema, path)) ?? ''
      const isThere = typeof present === 'object' && present !== null && Object.hasOwn(present, meant)
      return { path: [...path, key], field: isThere ? '' : meant }
    })
  })
  if (faults.some(({ field, path }) => isFoundation(field, path))) return undefined
  for (const { path } of faults) remove(copy, path)
  return copy
}

/** Removes the field. If one entry of a list is invalid, removes the whole list. */
function remove(value: unknown, path: Path): void {
  const inList = path.findIndex((part) => typeof part === 'number')
  const whole = inList < 0 ? path : path.slice(0, inList)
  const parent = valueAt(value, whole.slice(0, -1))
  const last = whole.at(-1)
  if (typeof parent === 'object' && parent !== null && last !== undefined)
    Reflect.deleteProperty(parent, last)
}
