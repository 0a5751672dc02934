import { uncordon } from '../../../kube/drain/cordon.ts'
import { drainNode } from '../../../kube/drain/drain.ts'
import type { StepContext } from './step-context.ts'

/** Moves a node's pods to others. */
export async function drain(context: StepContext, node: string): Promise<void> {
  if (context.drain.cloudOnly) return
  context.progress('its pods move to other nodes')
  await drainNode(await context.api(), node, { ...context.drain, progress: context.progress })
}

/** Lifts the cordons that Holdfast made. */
export async function uncordonHosts(context: StepContext, names: readonly string[]): Promise<void> {
  for (const name of names) await uncordon(await context.api(), name)
}
