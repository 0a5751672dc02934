import { fromGoJson } from './go-json.ts'

/** A streaming parser for a list such as `{"metadata":{…},"items":[{…},{…}]}`. Holds one item in memory at a time. */
interface ListReader {
  push(text: string): void
  /** The list without its items. @throws SyntaxError if it is incomplete */
  end(): unknown
}

const largeChars = 64_000
const collectAfterChars = 1_000_000
let largeCharsSince = 0

/**
 * Parses one object of a list or watch. Garbage from large objects outlives V8's young generation and would pile up to
 * the heap limit. Memory-constrained processes expose `gc`, so that it can be collected early.
 */
export function parseObject(text: string, keepNulls = false): unknown {
  if (text.length > largeChars) largeCharsSince += text.length
  if (largeCharsSince > collectAfterChars) {
    largeCharsSince = 0
    globalThis.gc?.()
  }
  return keepNulls ? JSON.parse(text) : fromGoJson(text)
}

/** An item is an object directly in the list's array. A Kubernetes list has no other array at this depth. */
const itemsAt = '{['

/**
 * What the reader can skip. Outside a string, that includes whole strings without escapes, which saves most of its
 * steps. The repeats are limited, because each takes room on the stack of the regular expression.
 */
const skipped = { outside: /[^"{}[\]]*(?:"[^"\\]*"[^"{}[\]]*){0,100}/y, inside: /[^"\\]*/y }

export function listReader(onItem: (item: unknown) => void, keepNulls = false): ListReader {
  /** The brackets that are open, up to the depth of items. */
  let open = ''
  /** How many brackets of the current item are open. */
  let depth = 0
  let isInString = false
  /** The previous chunk ended with a backslash. */
  let isEscaped = false
  let item: string[] = []
  let frame = ''

  /** Commas between items would leave an array of holes. */
  const keep = (text: string): void => {
    frame += open === itemsAt && !isInString ? text.replace(/[\s,]+$/, '') : text
  }

  return {
    push(text) {
      let from = 0
      let at = isEscaped && text !== '' ? 1 : 0
      if (text !== '') isEscaped = false
      while (at < text.length) {
        const pattern = isInString ? skipped.inside : skipped.outside
        pattern.lastIndex = at
        pattern.test(text)
        if (pattern.lastIndex === text.length) break
        at = pattern.lastIndex + 1
        const sign = text[at - 1]
        if (sign === '\\') {
          isEscaped = at === text.length
          at += 1
        } else if (sign === '"') isInString = !isInString
        else if (depth > 0) {
          depth += sign === '{' || sign === '[' ? 1 : -1
          if (depth > 0) continue
          const whole = [...item, text.slice(from, at)].join('')
          item = []
          from = at
          onItem(parseObject(whole, keepNulls))
        } else if (sign === '{' && open === itemsAt) {
          keep(text.slice(from, at - 1))
          from = at - 1
          depth = 1
        } else open = sign === '{' || sign === '[' ? open + sign : open.slice(0, -1)
      }
      if (depth > 0) item.push(text.slice(from))
      else keep(text.slice(from))
    },
    end: () => JSON.parse(frame),
  }
}
