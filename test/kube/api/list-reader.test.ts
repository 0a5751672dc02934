import fc from 'fast-check'
import { expect, test } from 'vitest'
import { listReader } from '../../../src/kube/api/list-reader.ts'

const tricky = fc.string({ unit: fc.constantFrom('"', '\\', '{', '}', '[', ']', ',', ' ', '\n', 'ä', 'a') })
const item = fc.dictionary(tricky, fc.oneof(tricky, fc.jsonValue({ maxDepth: 3 })))

test('a list gives the same items wherever its text is cut', () => {
  fc.assert(
    fc.property(
      fc.array(item),
      tricky,
      fc.integer({ min: 1, max: 40 }),
      fc.nat(2),
      (items, next, size, indent) => {
        const text = JSON.stringify({ kind: 'List', items, metadata: { continue: next } }, null, indent)
        const found: unknown[] = []
        const reader = listReader((one) => found.push(one), true)

        for (let at = 0; at < text.length; at += size) reader.push(text.slice(at, at + size))

        expect(found).toEqual(JSON.parse(text).items)
        expect(reader.end()).toEqual({ kind: 'List', items: [], metadata: { continue: next } })
      },
    ),
    { numRuns: 300 },
  )
})

test('an item is handed over before the list ends, and a list that is cut off is an error', () => {
  const found: unknown[] = []
  const reader = listReader((one) => found.push(one))

  reader.push('{"items":[{"a":1},{"b"')

  expect(found).toEqual([{ a: 1 }])
  expect(reader.end).toThrow(SyntaxError)
})

test('an item with a million strings in a row arrives whole', () => {
  const items = [{ words: Array.from({ length: 1_000_000 }, (_, at) => (at % 333 ? 'a]' : '"}')) }, {}]
  const found: unknown[] = []

  listReader((one) => found.push(one)).push(JSON.stringify({ items }))

  expect(JSON.stringify(found)).toBe(JSON.stringify(items))
})
