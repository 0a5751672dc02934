import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { play } from './story.ts'

/** The format is described in the file. */
const stories = readFileSync(join(import.meta.dirname, 'testdata/repairs.txt'), 'utf8')
  .split(/^= /m)
  .slice(1)
  .map((text) => {
    const [title = '', ...lines] = text.trim().split('\n')
    return { title, lines }
  })

test.each(stories)('$title', ({ lines }) => {
  expect(play(lines)).toEqual(lines)
})
