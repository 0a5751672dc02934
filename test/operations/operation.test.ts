import { writeFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { openOperation } from '../../src/operations/operation.ts'
import { testOperation } from './support.ts'

test('an agent that could not be bundled after Ctrl-C is an interruption', async () => {
  const setup = testOperation()
  writeFileSync(setup.operation.home.cache, 'no folder')
  const open = (stop: AbortSignal) => openOperation({ ...setup.operation, stop }).cloud('local')

  await expect((await open(AbortSignal.abort())).agentSha256()).rejects.toMatchObject({
    code: 'interrupted',
    exitCode: 130,
  })
  await expect((await open(new AbortController().signal)).agentSha256()).rejects.toThrow(/EEXIST|ENOTDIR/)
  setup.remove()
})
