import { isUtf8 } from 'node:buffer'
import { legacyHookDecode } from '@exodus/bytes/encoding-lite.js'
import { InvalidInputError } from '../base/errors.ts'

/** The text of one file. */
export interface Source {
  text: string
  /** As the user specified it. Used only in messages. */
  file: string
  /** It is from the state store. No limits apply, because earlier releases had none. */
  isStored?: boolean
}

/** Far above real use. Larger input would take minutes and gigabytes. */
export const inputLimits = {
  bytes: 2 ** 20,
  levels: 50,
  entries: 5_000,
  /** Keys, values, punctuation, spaces and line breaks in one file. A thousand groups have about 90,000. */
  tokens: 120_000,
  groups: 1_000,
  files: 1_100,
} as const

export const namesOf = (sources: readonly Source[]): string =>
  sources.length > 3
    ? `${sources[0]?.file} and ${sources.length - 1} more files`
    : sources.map(({ file }) => file).join(', ')

/**
 * Reads UTF-8, and UTF-16 with a byte order mark, which PowerShell's `>` writes. The text has no such mark.
 * @throws InvalidInputError for other encodings, which would silently corrupt characters
 */
export function decodeText(bytes: Uint8Array, file: string): string {
  const refuse = (what: string): never => {
    throw new InvalidInputError(`${file} ${what}`, [], 'Save it as UTF-8 text. Nothing was changed.')
  }
  const text = legacyHookDecode(bytes)
  if (text.includes('\0'))
    refuse('is not a text file, or is in UTF-32, or in UTF-16 without a byte order mark')
  if (text.includes('\ufffd') && !isUtf8(bytes)) {
    const line = text.slice(0, text.indexOf('\ufffd')).split(/\r\n?|\n/).length
    refuse(`has a character on line ${line} that is not valid Unicode; it may be in Latin-1 or Windows-1252`)
  }
  return text
}

/** Its lines end with a line feed. */
export const decodeInput = (bytes: Uint8Array, file: string): Source => ({
  text: decodeText(bytes, file).replaceAll(/\r\n?/g, '\n'),
  file,
})
