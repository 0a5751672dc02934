import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { declarationPage } from '../../scripts/declaration-page.ts'
import { jsonSchemas } from '../../src/spec/schema.ts'

test.each(Object.entries(jsonSchemas()))(
  'docs/schema/%s is up to date; `npm run schema` writes it',
  (name, schema) => {
    const committed: unknown = JSON.parse(
      readFileSync(new URL(`../../docs/schema/${name}`, import.meta.url), 'utf8'),
    )

    expect(committed).toEqual(JSON.parse(JSON.stringify(schema)))
  },
)

test('docs/declaration.md is up to date; `npm run schema` writes it', () => {
  expect(readFileSync(new URL('../../docs/declaration.md', import.meta.url), 'utf8')).toBe(declarationPage())
})

test('every field of the reference is explained', () => {
  const unexplained = [...declarationPage().matchAll(/^\| `(spec\S+)` .*\| +\|$/gm)].map(([, field]) => field)

  expect(unexplained).toEqual([])
})
