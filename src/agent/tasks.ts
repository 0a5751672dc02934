import { text } from 'node:stream/consumers'
import type { Surroundings } from '../clouds/surroundings.ts'
import { HoldfastError, messageOf } from '../common/errors.ts'
import { takeBackup } from './backup.ts'
import { advance, findCopies, prepareGeneration } from './recovery.ts'
import { renewKubelet } from './renew-kubelet.ts'

/**
 * Tasks that operators' commands run on a machine. They start the agent's program once more, with the task's name as
 * its argument. The input comes on standard input and the result goes to standard output, both as JSON.
 */
const tasks = {
  backup: takeBackup,
  copies: findCopies,
  prepare: prepareGeneration,
  advance,
  'renew-kubelet': renewKubelet,
} as const

export type Tasks = typeof tasks

/** What operators get: the task's answer, or why there is none. */
export type TaskAnswer = { answer: unknown } | { error: { code: string; message: string } }

export async function answerTask(name: string, cloud: Surroundings): Promise<string> {
  const known: Record<string, (cloud: Surroundings, question: never) => Promise<unknown>> = tasks
  const question = JSON.parse(await text(process.stdin))
  const work = known[name]?.(cloud, question as never)
  if (!work) throw new Error(`there is no task ${name}`)
  const said: TaskAnswer = await work.then(
    (answer) => ({ answer: answer ?? null }),
    (error: unknown) => {
      const code = error instanceof HoldfastError ? error.code : 'unexpected'
      return { error: { code, message: messageOf(error) } }
    },
  )
  return JSON.stringify(said)
}
