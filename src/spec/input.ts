import { isUtf8 } from 'node:buffer'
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

/** PowerShell's `>` writes UTF-16. Without a byte order mark, the zeros of the first characters show the encoding. */
export function wideEncodingOf(bytes: Uint8Array): 'utf-16le' | 'utf-16be' | 'utf-32' | undefined {
  const start = Buffer.from(bytes.subarray(0, 4)).toString('hex')
  if (/^(fffe0000|0000feff|..000000|000000..)/.test(start)) return 'utf-32'
  if (/^(fffe|..00)/.test(start)) return 'utf-16le'
  return /^(feff|00)/.test(start) ? 'utf-16be' : undefined
}

/**
 * Reads UTF-8 and UTF-16. The text has no byte order mark, and its lines end with a line feed.
 * @throws InvalidInputError for other encodings, which would silently corrupt characters
 */
export function decodeInput(bytes: Uint8Array, file: string): Source {
  const refuse = (what: string): never => {
    throw new InvalidInputError(`${file} ${what}`, [], 'Save it as UTF-8 text. Nothing was changed.')
  }
  const encoding = wideEncodingOf(bytes) ?? 'utf-8'
  if (encoding === 'utf-32') refuse('is in UTF-32')
  const text = new TextDecoder(encoding).decode(bytes).replaceAll(/\r\n?/g, '\n')
  if (text.includes('\0')) refuse('is not a text file')
  if (encoding === 'utf-8' ? !isUtf8(bytes) : text.includes('\ufffd')) {
    const line = text.slice(0, text.indexOf('\ufffd')).split('\n').length
    const guess = encoding === 'utf-8' ? '; it may be in Latin-1 or Windows-1252' : ''
    refuse(`has a character on line ${line} that is not valid ${encoding.toUpperCase()}${guess}`)
  }
  return { text, file }
}
