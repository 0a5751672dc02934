/** Kubernetes' integers have 64 bits, and JavaScript would round those above 2^53. Pure. */

const json = JSON as typeof JSON & { rawJSON(text: string): object; isRawJSON(value: unknown): boolean }

export const isLargeInteger = json.isRawJSON

/** Keeps large integers as opaque values, which `JSON.stringify` writes back unchanged. */
export const parseExact = <T>(text: string): T =>
  JSON.parse(text, (_key, value: unknown, { source = '' }: { source?: string } = {}) =>
    /^-?\d+$/.test(source) && !Number.isSafeInteger(value) ? json.rawJSON(source) : value,
  )

/** A deep copy without undefined fields. */
export const copyOf = <T>(value: T): T => parseExact(JSON.stringify(value))

/** Whether `JSON.parse` may have rounded a number in it. */
export const isRounded = (value: unknown): boolean =>
  typeof value === 'object' && value !== null
    ? Object.values(value).some(isRounded)
    : typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER
