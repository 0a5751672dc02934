import type { PlanStep } from '../steps.ts'

/** How many workers may be out of service at once: a number, or a share of all workers such as `25%`. */
export type MaxUnavailable = number | string

/** A share is rounded down, as in a rolling update, but one worker always may go. */
export const workersAtOnce = (workers: number, most: MaxUnavailable = 1): number =>
  Math.max(1, typeof most === 'number' ? most : Math.floor((Number.parseInt(most, 10) * workers) / 100))

/** Lets up to `size` steps in a row run at the same time, if they all may. Pure. */
export function inParallel<Step extends PlanStep>(
  steps: readonly Step[],
  size: number,
  may: (step: Step) => boolean = () => true,
): Step[] {
  let batch: Step[] = []
  return steps.map((step) => {
    batch = !may(step) ? [] : batch.length < size ? [...batch, step] : [step]
    const [first, second] = batch
    if (!first || !second) return step
    return { ...step, beside: true, reason: `${step.reason}, at the same time as ${first.where}` }
  })
}

/** Lets several existing hosts that are not masters get a new version at once. Pure. */
export const withParallelUpgrades = (steps: readonly PlanStep[], size: number): PlanStep[] =>
  inParallel(steps, size, (step) => step.action === 'upgrade-node' && step.votersMeanwhile === undefined)
