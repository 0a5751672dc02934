import type { Surroundings } from '../clouds/surroundings.ts'
import { HoldfastError, messageOf } from '../common/errors.ts'
import { refuseNewer } from '../common/format.ts'
import { lookAtTokenKeys } from './authorities.ts'
import { takeBackup } from './backup.ts'
import { advance, findCopies, prepareGeneration } from './recovery.ts'
import { renewKubelet } from './renew-kubelet.ts'
import { type Hello, type TaskAnswer, taskVersion } from './task-protocol.ts'

/**
 * Tasks that operators' commands run on a machine. They start the agent's program once more, with the task's name as
 * its argument and its version after that. The input comes on standard input and the result goes to standard output, both as JSON.
 */
const tasks = {
  backup: takeBackup,
  'prune-backups': async ({ backups }: Surroundings) => backups.prune?.(),
  copies: findCopies,
  prepare: prepareGeneration,
  advance,
  'renew-kubelet': renewKubelet,
  'token-keys': lookAtTokenKeys,
} as const

export type Tasks = typeof tasks

/**
 * @param version of the question; operators whose release has no versions leave it out
 * @param open is not called for `hello`, which must work whatever state the machine is in
 */
export async function answerTask(
  name: string,
  version: string | undefined,
  input: string,
  open: () => Promise<Surroundings>,
): Promise<string> {
  const known: Record<string, (cloud: Surroundings, question: never) => Promise<unknown>> = tasks
  const work = async (): Promise<unknown> => {
    if (name === 'hello') return { versions: [taskVersion], tasks: Object.keys(tasks) } satisfies Hello
    refuseNewer(`The task ${name}`, Number(version ?? 1), taskVersion)
    const task = Object.hasOwn(known, name) ? known[name] : undefined
    if (!task) throw new HoldfastError('agent-too-old', `This agent has no task ${name}`)
    return task(await open(), JSON.parse(input) as never)
  }
  const said: TaskAnswer = await work().then(
    (answer) => ({ answer: answer ?? null }),
    (error: unknown) => {
      const { code = 'unexpected', remedy } = error instanceof HoldfastError ? error : {}
      return { error: { code, message: messageOf(error), ...(remedy ? { remedy } : {}) } }
    },
  )
  return JSON.stringify(said)
}
