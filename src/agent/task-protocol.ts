import { checked, parseJson } from '../common/format.ts'
import { isObject, listOf, number, object, optional, type Shape, string } from '../common/shape.ts'

/** The version of the tasks' questions and answers. The command line passes it after the task's name. */
export const taskVersion = 1

/** Node's flags for a task. With frequent collections, its memory does not grow with the data that it streams. */
export const taskNodeFlags = ['--max-semi-space-size=1', '--optimize-for-size'] as const

/** Only a last resort: each step of a task has a limit of its own, which grows with the size of etcd. */
export const longestTaskMs = 6 * 3_600_000

/** An agent's answer to the task `hello`. Every release keeps this task and its fields. */
export interface Hello {
  /** The versions of tasks that the agent understands. */
  versions: number[]
  tasks: string[]
}

export const helloShape: Shape<Hello> = object<Hello>({ versions: listOf(number), tasks: listOf(string) })

interface TaskFailure {
  error: { code: string; message: string; remedy?: string }
}

/** What a task prints: its answer, or why there is none. */
export type TaskAnswer = { answer: unknown } | TaskFailure

const failure = object<TaskFailure>({
  error: object({ code: string, message: string, remedy: optional(string) }),
})

/** @throws HoldfastError `record-broken` */
export function parseTaskAnswer(output: string, where: string): TaskAnswer {
  const said = parseJson(output)
  return isObject(said) && 'answer' in said ? { answer: said.answer } : checked(failure, said, where)
}
