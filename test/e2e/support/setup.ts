import { existsSync } from 'node:fs'
import { afterAll, afterEach } from 'vitest'
import { lastWords } from './last-words.ts'
import { stateFile } from './place.ts'
import { sharedClusterIsStillLivedIn } from './state.ts'

let hasFailed = false

/** Collects logs while the cluster still exists. */
const printLastWords = async (): Promise<void> =>
  console.log(await lastWords().catch((error: unknown) => `no last words: ${String(error)}`))

afterEach(async ({ task }) => {
  if (task.result?.state !== 'fail' || !existsSync(stateFile)) return
  hasFailed = true
  await printLastWords()
})

/** Runs after the file's own hooks. A test that failed may have left its fault in place. */
afterAll(async () => {
  if (hasFailed) return
  await sharedClusterIsStillLivedIn().catch(async (error: unknown) => {
    await printLastWords()
    throw error
  })
})
