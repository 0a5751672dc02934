import type { Declaration } from '../spec/types.ts'
import { type Applied, type ApplyOptions, applyCluster } from './apply.ts'
import { throwOnProblems } from './create.ts'
import { withOperationLock } from './lock.ts'
import type { Operation } from './operation.ts'
import { planCluster } from './plan.ts'
import { writeDeclared } from './replace.ts'

export interface ChangeOptions extends ApplyOptions {
  /** Otherwise the change is only planned, and nothing is stored. */
  carryOut: boolean
}

/**
 * Changes a declaration, carries it out, and waits until the cluster is complete. If it is interrupted, the same
 * command continues.
 * @throws InvalidInputError with all problems. Nothing was changed then.
 */
export async function changeCluster(
  operation: Operation,
  cluster: string,
  change: (declaration: Declaration) => Declaration,
  { carryOut, ...options }: ChangeOptions,
): Promise<Applied> {
  const asked = { change, replace: options.replace }
  if (!carryOut) return planCluster(operation, cluster, asked)
  await withOperationLock(operation, cluster, async () => {
    const { problems, declared } = await planCluster(operation, cluster, { ...asked, errorsOnly: true })
    throwOnProblems(problems, `${cluster} cannot be changed like this`)
    await writeDeclared(operation, declared, change(declared.declaration))
  })
  return applyCluster(operation, cluster, { ...options, wait: true })
}
