import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { search } from './history.ts'
import { mutants } from './mutants.ts'
import { play, storiesIn } from './story.ts'

const folder = join(import.meta.dirname, 'testdata')

describe.each(readdirSync(folder).filter((file) => file.endsWith('.txt')))('%s', (file) => {
  test.each(storiesIn(join(folder, file)))('$title', async ({ lines }) => {
    expect(await play(lines)).toEqual({ answered: lines, broken: [] })
  })
})

test('healing makes no cluster worse in these random histories', async () => {
  expect(await Array.fromAsync(search(1, 40))).toEqual([])
})

test.each(Object.entries(mutants))('the soak can take away the rule that %s', (_, { file, from }) => {
  expect(readFileSync(join(import.meta.dirname, '../../../..', file), 'utf8').split(from)).toHaveLength(2)
})
