import type { PlanStep } from '../steps.ts'

/** How many workers may be unavailable at a time: a number, or a percentage of all workers such as `25%`. */
export type MaxUnavailable = number | string

/** A percentage is rounded down, as in a rolling update, but to no less than one worker. */
export const workerBatchSize = (workers: number, most: MaxUnavailable = 1): number =>
  Math.max(1, typeof most === 'number' ? most : Math.floor((Number.parseInt(most, 10) * workers) / 100))

/**
 * Batches up to `size` consecutive steps to run in parallel, if `may` accepts each of them. The first goes alone, so that
 * a faulty change stops there. Pure.
 */
export function inParallel<Step extends PlanStep>(
  steps: readonly Step[],
  size: number,
  may: (step: Step) => boolean = () => true,
): Step[] {
  const canary = steps.find(may)
  let batch: Step[] = []
  return steps.map((step) => {
    batch = !may(step) || step === canary ? [] : batch.length < size ? [...batch, step] : [step]
    const [first, second] = batch
    if (!first || !second) return step
    return { ...step, beside: true, reason: `${step.reason}, in parallel with ${first.where}` }
  })
}

/** The nodes of steps that run together. Pure. */
export function batchesOf(
  steps: readonly PlanStep[],
  nodesOf: (step: PlanStep) => readonly string[],
): string[][] {
  const batches: string[][] = []
  for (const step of steps) batches.push([...((step.beside && batches.pop()) || []), ...nodesOf(step)])
  return batches.filter(({ length }) => length > 0)
}

/** Upgrades existing hosts other than masters in parallel. Pure. */
export const withParallelUpgrades = (steps: readonly PlanStep[], size: number): PlanStep[] =>
  inParallel(steps, size, (step) => step.action === 'upgrade-node' && step.votersMeanwhile === undefined)
