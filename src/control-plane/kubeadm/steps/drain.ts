import { refuseLosses } from '../../../core/plan/consent.ts'
import { uncordon } from '../../../kube/drain/cordon.ts'
import { drainNode } from '../../../kube/drain/drain.ts'
import { drainLosses } from '../../../kube/drain/losses.ts'
import type { StepContext } from './step-context.ts'

export async function drain(context: StepContext, node: string): Promise<void> {
  if (context.drain.cloudOnly) return
  context.progress('draining')
  if (!context.deletesData)
    refuseLosses(context, await drainLosses(await context.api(), [node]), `${node} was not drained.`)
  await drainNode(await context.api(), node, { ...context.drain, progress: context.progress })
}

/** Removes only the cordons that Holdfast set, and only from nodes that pass their tests. */
export async function uncordonHosts(context: StepContext, names: readonly string[]): Promise<void> {
  for (const name of names)
    if ((await context.drain.admits?.(name)) ?? true) await uncordon(await context.api(), name)
}
