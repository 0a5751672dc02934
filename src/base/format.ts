import { HoldfastError, hasCode, tryCall } from './errors.ts'
import { isObject, type Shape, ShapeError, type Struct, struct } from './shape.ts'

/** A newer release wrote this data. It is not corrupt, and must not be changed or acted on. */
export class FormatTooNewError extends HoldfastError {
  /** @param why for example `it has version 2, but this release supports up to version 1` */
  constructor(where: string, why: string) {
    super('format-too-new', `${where} comes from a newer Holdfast release: ${why}`, {
      remedy: 'Use that release or a later one. This release leaves the data unchanged.',
    })
  }
}

/** Also recognizes the error after it has come from another process. */
export const isTooNew = (error: unknown): error is HoldfastError => hasCode(error, 'format-too-new')

/** For `catch`, where every other failure is harmless or is reported elsewhere. */
export function rethrowTooNew(error: unknown): undefined {
  if (isTooNew(error)) throw error
  return undefined
}

/** @throws FormatTooNewError if `found` is a higher version than `known`. */
export function refuseNewer(where: string, found: unknown, known = 1): void {
  if (typeof found !== 'number' || found <= known) return
  throw new FormatTooNewError(where, `it has version ${found}; this release supports up to version ${known}`)
}

/**
 * One kind of JSON record; docs/contributing/formats.md lists them. `version` exists only in the serialized form, so
 * values compare as equal whether or not their record had one. A record without it has version 1.
 */
export interface Format<T> {
  /**
   * @param where the record's key or file, for errors
   * @throws HoldfastError `format-too-new`, `record-broken`
   */
  parse(text: string, where: string): T
  /** The same, but returns undefined for a corrupt record. @throws HoldfastError `format-too-new` */
  tryParse(text: string, where: string): T | undefined
  write(value: T, indent?: number): string
}

export function jsonFormat<T extends object>(shape: Shape<T>, version = 1): Format<T> {
  function parse(text: string, where: string): T {
    const given = parseJson(text)
    if (!isObject(given)) throw brokenRecord(where, 'it is not a JSON object')
    const { version: found = 1, ...fields } = given
    // Check the version first, because a newer one may have different fields.
    refuseNewer(where, found, version)
    if (!Number.isInteger(found) || Number(found) < 1) throw brokenRecord(where, 'its version is not valid')
    return checked(shape, fields, where)
  }
  return {
    parse,
    tryParse(text, where) {
      try {
        return parse(text, where)
      } catch (error) {
        return rethrowTooNew(error)
      }
    },
    write: (value, indent) => JSON.stringify({ version, ...value }, undefined, indent),
  }
}

/** A format whose type, `RecordOf<typeof format>`, is derived from its fields. */
export const structFormat = <T>(fields: Parameters<typeof struct<T>>[0]): Format<Struct<T> & object> =>
  jsonFormat(struct(fields) as Shape<Struct<T> & object>)

export type RecordOf<F> = F extends Format<infer T> ? T : never

/** @throws HoldfastError `record-broken` */
export function checked<T>(shape: Shape<T>, value: unknown, where: string): T {
  try {
    return shape(value, '')
  } catch (error) {
    throw error instanceof ShapeError ? brokenRecord(where, error.message) : error
  }
}

/** Undefined if it is not JSON. Node's own message is dropped, because it quotes the text. */
export function parseJson(text: string): unknown {
  return tryCall(() => JSON.parse(text))
}

const brokenRecord = (where: string, why: string): HoldfastError =>
  new HoldfastError('record-broken', `The record ${where} is corrupt: ${why}`, {
    remedy: 'Fix it, or restore it from a copy.',
  })
