/** The edit distance between two words, counting a transposition as one edit (optimal string alignment). */
function distance(a: string, b: string): number {
  let beforePrevious: number[] = []
  let previous = Array.from({ length: b.length + 1 }, (_, index) => index)
  for (let i = 1; i <= a.length; i++) {
    const row = [i]
    for (let j = 1; j <= b.length; j++) {
      const substitution = (previous[j - 1] ?? 0) + (a[i - 1] === b[j - 1] ? 0 : 1)
      const swapped = i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1]
      const swap = swapped ? (beforePrevious[j - 2] ?? 0) + 1 : Number.POSITIVE_INFINITY
      row.push(Math.min(substitution, swap, (previous[j] ?? 0) + 1, (row[j - 1] ?? 0) + 1))
    }
    beforePrevious = previous
    previous = row
  }
  return previous[b.length] ?? 0
}

/** The length of a DNS name. */
const longestWord = 253

/** The known word that the user most likely meant; undefined if none is close. */
export function nearest(word: string, known: readonly string[]): string | undefined {
  const wanted = word.toLowerCase()
  let best: { word: string; edits: number } | undefined
  const allowed = Math.max(1, Math.floor(wanted.length / 3))
  for (const candidate of known) {
    if (Math.abs(candidate.length - wanted.length) > allowed || candidate.length > longestWord) continue
    const edits = distance(wanted, candidate.toLowerCase())
    if (!best || edits < best.edits) best = { word: candidate, edits }
  }
  return best && best.edits <= allowed ? best.word : undefined
}

/** `a`, `a or b`, `a, b or c`. */
export const orList = (words: readonly string[]): string => joined(words, 'or')

/** `a`, `a and b`, `a, b and c`. */
export const andList = (words: readonly string[]): string => joined(words, 'and')

/** The first `most` words, followed by "3 more" if there are others. */
export const truncated = (words: readonly string[], most: number): readonly string[] =>
  words.length > most ? [...words.slice(0, most), `${words.length - most} more`] : words

/** The same with "and 3 more", for a list that is joined by punctuation. */
export const firstOf = (words: readonly string[], most: number): readonly string[] =>
  truncated(words, most).map((word, at) => (at === most ? `and ${word}` : word))

const joined = (words: readonly string[], last: string): string =>
  words.length < 2 ? (words[0] ?? '') : `${words.slice(0, -1).join(', ')} ${last} ${words.at(-1)}`

export const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`
