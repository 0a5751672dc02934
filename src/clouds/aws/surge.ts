import { InvalidInputError } from '../../base/errors.ts'
import type { PlanStep } from '../../core/steps.ts'
import type { Declaration } from '../../spec/types.ts'
import type { AwsApi } from './api.ts'
import { machineProblems } from './preflight/account.ts'

/**
 * A rolling update starts additional workers, one group at a time, and only after it has replaced the masters.
 * @returns the step, which says so if the quota could not be read.
 * @throws InvalidInputError if the account's quota has no room for them.
 */
export async function checkSurge(
  api: AwsApi,
  { cluster, groups }: Declaration,
  step: PlanStep,
): Promise<PlanStep> {
  if (step.action !== 'set-group') return step
  const { name, size } = step.group
  const group = groups.find(({ metadata }) => metadata.name === name)
  if (!group || size <= group.spec.size) return step
  const grown = groups.map((one) => (one === group ? { ...one, spec: { ...one.spec, size } } : one))
  const problems = await machineProblems(api, { cluster, groups: grown })
  const errors = problems.filter(({ severity }) => severity === 'error')
  if (errors.length === 0)
    return { ...step, reason: [step.reason, ...problems.map(({ message }) => message)].join('; ') }
  throw new InvalidInputError(
    `Group ${name} cannot have ${size} machines while its workers are replaced`,
    errors,
    'Nothing was changed. To replace workers without additional ones, set rollingUpdate.maxSurge to 0 and maxUnavailable to 1.',
  )
}
