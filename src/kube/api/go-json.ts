import { isObject } from '../../base/shape.ts'

/** JavaScript orders integer keys such as "9" and "10" first, numerically. Go sorts all map keys as strings. */
function inGoOrder(_key: string, value: unknown): unknown {
  if (!isObject(value) || !/^\d+$/.test(Object.keys(value)[0] ?? '')) return value
  return new Proxy(value, { ownKeys: () => Object.keys(value).sort() })
}

/**
 * JSON as Go's encoding/json writes it. The apiserver keeps some fields as bytes, such as a ControllerRevision's data.
 * It re-encodes them for each patch, and rejects the patch if the bytes differ. Pure.
 */
export const toGoJson = (value: unknown): string =>
  // A ConfigMap has no such field, and the escapes could push a large one over the request size limit.
  isObject(value) && value['kind'] === 'ConfigMap'
    ? JSON.stringify(value)
    : JSON.stringify(value, inGoOrder).replaceAll(
        /[<>&\u2028\u2029]/g,
        (sign) => `\\u${sign.charCodeAt(0).toString(16).padStart(4, '0')}`,
      )

/**
 * Nulls inside these fields are values: a Secret's empty key, a ControllerRevision's patch, a driver's parameters.
 * `fieldsV1` has none, and is a large part of most objects.
 */
const verbatimFields = new Set(['data', 'binaryData', 'parameters', 'fieldsV1'])

/**
 * Deletes null fields in place. Go writes some empty lists and maps as null, where Kubernetes' types say that the field
 * is absent. For built-in kinds both mean the same, so the object can be written back.
 */
export function dropNulls<T>(value: T): T {
  // A Set's loop also visits what is added meanwhile, so neither deep nesting nor a YAML cycle can overflow the stack.
  const parts = new Set([Object(value) as Record<string, unknown>])
  for (const part of parts)
    for (const key of Object.keys(part)) {
      const field = part[key]
      if (field === null && !Array.isArray(part)) delete part[key]
      else if (field && typeof field === 'object' && !verbatimFields.has(key)) parts.add(field as typeof part)
    }
  return value
}

/** Parses an API object, without its null fields. */
export const fromGoJson = (text: string): unknown =>
  text.includes('null') ? dropNulls(JSON.parse(text)) : JSON.parse(text)
