import { warn } from '../../base/events.ts'
import { effectOf, stepId } from '../../core/baseline/effects.ts'
import { type DrainSettings, isChartStep, type PlanStep } from '../../core/steps.ts'
import type { Cluster, Operation } from '../operation.ts'
import type { Change } from './context.ts'
import { type Guard, openGuard } from './guard.ts'

export interface Guarded {
  /** Undefined with `--cloudonly`. */
  guard: Guard | undefined
  /** For the steps, so that they test a node before they uncordon it. */
  drain: DrainSettings
}

/** What `runSteps` and the steps need in order to change a running cluster. */
export function guardSteps(
  operation: Operation,
  cluster: Cluster,
  steps: readonly PlanStep[],
  {
    drain: given,
    ...change
  }: Pick<Change, 'broken' | 'isRepair' | 'timeoutMs' | 'awaitsRollouts'> & {
    drain: DrainSettings | undefined
  },
): Guarded {
  const drain = { ...given, stop: operation.stop }
  if (drain.cloudOnly) {
    if (effectOf(steps))
      warn(operation.report, 'With --cloudonly, Holdfast does not check that applications still work.')
    return { guard: undefined, drain }
  }
  const guard = openGuard(operation, {
    ...change,
    isRepair: change.isRepair || steps.some((step) => 'goesBack' in step && step.goesBack),
    cluster: () => cluster,
    drainTimeoutMs: drain.timeoutMs,
    steps: steps.map(stepId),
    releases: steps.filter(isChartStep).map(({ namespace, release }) => `${namespace}/${release}`),
  })
  return { guard, drain: { ...drain, admits: guard.admits, beforeDrain: guard.beforeDrain } }
}
