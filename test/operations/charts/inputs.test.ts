import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { digestOfFolder, resolveChart, withoutSecrets } from '../../../src/operations/charts/inputs.ts'
import type { Chart } from '../../../src/spec/charts/types.ts'
import { writeChart } from './support.ts'

const resolve = (more: Partial<Chart>, text = '') =>
  resolveChart({ name: 'a', namespace: 'b', path: '', folder: '/a', ...more }, { $TEXT: { text } }, 'digest')
const reference = { fromEnv: 'TEXT' }

test('Helm gets the preset, the files and the values, in this order', () => {
  const preset = { values: { a: 1 }, isPodNetwork: false }

  const { values } = resolve(
    { preset, valuesFrom: [reference], values: { a: 'no', b: [reference] } },
    'a: 2\n',
  )

  expect(parseAllDocuments(values, { version: '1.1' }).map((one) => one.toJS())).toEqual([
    { a: 1 },
    { a: 2 },
    { a: 'no', b: ['a: 2'] },
  ])
})

test('a new secret changes the digest, and the order of keys does not', () => {
  const digest = (values: Chart['values'], text: string) => resolve({ values }, text).wanted.valuesDigest

  expect(digest({ a: reference, b: 1 }, 'one')).toBe(digest({ b: 1, a: reference }, 'one'))
  expect(digest({ a: reference }, 'one')).not.toBe(digest({ a: reference }, 'two'))
})

test.each(['- a', 'a: [', 'text', 'a: *missing'])('%s is no values file', (text) => {
  expect(resolve({ valuesFrom: [reference] }, text).broken).toEqual(['$TEXT'])
})

test('errors lose secrets, also quoted and encoded ones', () => {
  const { secrets } = resolve(
    { valuesFrom: [reference] },
    'image: web\ndb: {password: a"b, url: postgres://x}',
  )

  const shown = withoutSecrets(`web a\\"b ${btoa('a"b')} postgres://x`, secrets)

  expect(shown).toBe('web *** *** ***')
})

test("a folder's digest depends on its files, not on its place", async () => {
  const digest = (text: string) =>
    digestOfFolder(writeChart(mkdtempSync(join(tmpdir(), 'chart-')), { 'a.yaml': text }))

  expect(await digest('one')).toBe(await digest('one'))
  expect(await digest('one')).not.toBe(await digest('two'))
  expect(await digestOfFolder(join(tmpdir(), 'no-chart'))).toBeUndefined()
})
