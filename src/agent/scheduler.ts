import { messageOf } from '../base/errors.ts'
import type { AgentContext } from './context.ts'
import { tick } from './tick.ts'

type Reporter = Pick<AgentContext, 'reportWaiting'>
/** An error is reported as the part's waiting reason. Any result but `skipped` clears that reason. */
export type Task = () => Promise<unknown>
/** The milliseconds from the end of one run to the start of the next, or a function that waits for that start. */
export type Pause = number | ((hasSucceeded: boolean) => Promise<unknown>)

/** Runs a task once, and returns whether it succeeded. Never throws. */
export async function attempt(context: Reporter, part: string, task: Task): Promise<boolean> {
  try {
    if ((await task()) !== 'skipped') context.reportWaiting(part, undefined)
    return true
  } catch (error) {
    context.reportWaiting(part, messageOf(error))
    return false
  }
}

/** Runs a task now and after each pause. Never returns. */
export async function repeat(context: Reporter, part: string, pause: Pause, task: Task): Promise<never> {
  for (;;) {
    const hasSucceeded = await attempt(context, part, task)
    await (typeof pause === 'number' ? tick(pause) : pause(hasSucceeded))
  }
}
