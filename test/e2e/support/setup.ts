import { existsSync } from 'node:fs'
import { afterEach } from 'vitest'
import { lastWords } from './last-words.ts'
import { stateFile } from './place.ts'

/** After a failed test, collects logs while the cluster still exists. */
afterEach(async ({ task }) => {
  if (task.result?.state !== 'fail' || !existsSync(stateFile)) return
  console.log(await lastWords().catch((error: unknown) => `no last words: ${String(error)}`))
})
