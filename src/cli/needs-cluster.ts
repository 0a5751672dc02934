import { HoldfastError, InvalidInputError } from '../base/errors.ts'
import type { Operation } from '../operations/operation.ts'

/**
 * Runs an action that needs a running cluster. If there is none, the error says how to create it. If its cloud or
 * declaration prevents that, the error says so, as `update cluster --yes` would.
 */
export async function needsRunningCluster<T>(
  operation: Operation,
  cluster: string,
  action: () => Promise<T>,
): Promise<T> {
  try {
    return await action()
  } catch (error) {
    if (!(error instanceof HoldfastError) || error.code !== 'cluster-not-made') throw error
    const { planCluster } = await import('../operations/cluster/plan.ts')
    // If even the plan fails, report what is already known.
    const problems = await planCluster(operation, cluster).then(
      (plan) => plan.problems,
      () => [],
    )
    if (!problems.some(({ severity }) => severity === 'error')) throw error
    throw new InvalidInputError(`Cluster ${cluster} was not created, and its declaration has errors`, [
      ...problems,
    ])
  }
}
