import { HoldfastError } from '../../base/errors.ts'
import { nowMs, sleep } from './clock.ts'
import { type DrillContext, type DrillMoment, timingOf } from './drill.ts'
import type { LoadGenerator } from './load-generator.ts'
import type { Observation } from './observation.ts'
import { type StrengthCondition, type StrengthExpectation, strengthConditions } from './strength.ts'

interface StrengthObservation {
  observation: Observation
  conditions: StrengthCondition[]
  missing: string[]
}

/** Observes the cluster once, reports the observation to the watcher and returns it. */
export async function observeAndReport(
  context: DrillContext,
  load: LoadGenerator,
  moment: Pick<DrillMoment, 'phase' | 'fault' | 'lost'>,
  expected: Omit<StrengthExpectation, 'masters'> = {},
): Promise<StrengthObservation> {
  const observation = await context.observer.observe()
  const conditions = strengthConditions(observation, { masters: desiredMasters(observation), ...expected })
  const missing = conditions.flatMap(({ name, missing }) => (missing ? [`${name}: ${missing}`] : []))
  context.watch?.({ ...moment, observation, load: load.snapshot(), missing })
  return { observation, conditions, missing }
}

/** The declared number of masters. */
export const desiredMasters = ({ inventory }: Observation): number =>
  inventory.groups.filter((group) => group.role === 'master').reduce((sum, group) => sum + group.size, 0)

/**
 * Waits until enough writes in a row have succeeded.
 * @throws HoldfastError `drill-not-steady`
 */
export async function untilSteady(context: DrillContext, load: LoadGenerator, writes: number): Promise<void> {
  const { steadyTimeoutMs, observeEveryMs } = timingOf(context)
  const deadline = nowMs() + steadyTimeoutMs
  while (nowMs() < deadline) {
    const { observation } = await observeAndReport(context, load, { phase: 'warming up' })
    if (load.snapshot().inARow >= writes) return
    stopWhenAsked(context)
    await sleep(observation.atMs + observeEveryMs - nowMs(), context.signal)
  }
  const { records } = load.snapshot()
  const reason = records.findLast((record) => record.error)?.error ?? 'too few replies'
  throw new HoldfastError('drill-not-steady', `Writes are unreliable even before the fault: ${reason}`, {
    remedy: `Check the cluster with \`holdfast validate cluster ${context.cluster}\`.`,
  })
}

/** Observes for `durationMs`, or until `whyToEnd` gives a reason. @returns that reason */
export async function keepObserving(
  context: DrillContext,
  load: LoadGenerator,
  moment: Pick<DrillMoment, 'phase' | 'fault'>,
  durationMs: number,
  whyToEnd: (observation: Observation) => string | undefined = () => undefined,
): Promise<string | undefined> {
  const { observeEveryMs } = timingOf(context)
  const deadline = nowMs() + durationMs
  while (nowMs() < deadline) {
    stopWhenAsked(context)
    const { observation } = await observeAndReport(context, load, moment)
    const reason = whyToEnd(observation)
    if (reason) return reason
    await sleep(Math.min(observation.atMs + observeEveryMs, deadline) - nowMs(), context.signal)
  }
  return undefined
}

/** @throws HoldfastError `drill-stopped` if the caller's signal is aborted */
export function stopWhenAsked(context: DrillContext): void {
  if (!context.signal?.aborted) return
  throw new HoldfastError('drill-stopped', 'The drill was interrupted, so it has no result', {
    remedy: `See whether the cluster has healed with \`holdfast validate cluster ${context.cluster} --wait 5m\`.`,
  })
}
