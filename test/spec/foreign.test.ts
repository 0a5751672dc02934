import { expect, test } from 'vitest'
import { stringify } from 'yaml'
import { loadDeclaration } from '../../src/spec/load.ts'
import { answerOf, problemLines, transcripts } from './transcripts.ts'

const folder = new URL('./testdata/foreign', import.meta.url).pathname

const inline = (value: unknown): string => stringify(value, { collectionStyle: 'flow', lineWidth: 0 })

/** A case's first lines can say `#: ignore FIELD`. Its secrets are spelt `never-shown`. */
test.each(transcripts(folder))('$name', (transcript) => {
  const ignore = transcript.circumstances.map((line) => line.replace('ignore ', ''))

  const { declaration, problems } = loadDeclaration([{ text: transcript.input, file: 'x' }], { ignore })

  const fields = Object.entries(declaration?.cluster.spec ?? {}).map(
    ([name, value]) => `${name}: ${inline(value)}`,
  )
  const groups = (declaration?.groups ?? []).map(
    ({ metadata, spec }) => `group ${metadata.name}: ${inline(spec)}`,
  )
  const answer = `${declaration?.cluster.metadata.name ?? 'refused'}\n${[...fields, ...groups].join('')}${problemLines(problems)}`
  expect(answer).not.toContain('never-shown')
  expect(answer).toBe(answerOf(folder, transcript, answer))
})
