import { isObject } from '../../base/shape.ts'

/** JavaScript lists keys such as "9" and "10" first and by their value. Go sorts all keys of a map as texts. */
function inGoOrder(_key: string, value: unknown): unknown {
  if (!isObject(value) || !/^\d+$/.test(Object.keys(value)[0] ?? '')) return value
  return new Proxy(value, { ownKeys: () => Object.keys(value).sort() })
}

/**
 * JSON as Go's encoding/json writes it. The apiserver keeps some fields as bytes, such as a ControllerRevision's data.
 * It encodes them again for each patch, and refuses the patch if they come out differently. Pure.
 */
export const toGoJson = (value: unknown): string =>
  JSON.stringify(value, inGoOrder).replaceAll(
    /[<>&\u2028\u2029]/g,
    (sign) => `\\u${sign.charCodeAt(0).toString(16).padStart(4, '0')}`,
  )
