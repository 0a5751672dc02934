import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { merge } from '../../../src/agent/installed/merge.ts'

const cases = readFileSync(new URL('merge.cases.txt', import.meta.url), 'utf8')
  .split('\n\n')
  .slice(1)
  .map((block) => {
    const [title, ...lines] = block.split('\n')
    return [title, parse(lines.join('\n'))]
  })

test.each(cases)('%s', (_, { before, wanted, found, own, others, result }) => {
  const setters = { own: own ? [own] : [], others: others ? [others] : [] }

  expect(merge({ before, wanted, found }, setters)).toEqual(result)
})
