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
