import { HoldfastError, InvalidInputError, messageOf, type Problem } from '../../../base/errors.ts'
import { rethrowTooNew } from '../../../base/format.ts'
import { error } from '../../../base/problems.ts'
import type { PlanStep } from '../../../core/steps.ts'
import { planCluster } from '../../../operations/cluster/plan.ts'
import { refuseUnsafeUpgrade } from '../../../operations/cluster/upgrade-check.ts'
import type { Operation } from '../../../operations/operation.ts'
import { withVersion } from '../../../spec/change.ts'
import type { ClusterSpec } from '../../../spec/types.ts'
import { tryReadDeclared } from '../../../state/declared.ts'

/** What `upgrade cluster` would do to one cluster of a fleet. */
export interface ClusterUpgrade {
  cluster: string
  /** With the new version. Undefined for a cluster that Holdfast does not manage. */
  wanted: ClusterSpec | undefined
  steps: readonly PlanStep[]
  problems: Problem[]
}

/** Changes nothing. Errors are returned as problems, so that one run reports those of all clusters. */
export async function observeCluster(
  operation: Operation,
  cluster: string,
  { version, force, isUnfinished }: { version: string; force: boolean; isUnfinished: boolean },
): Promise<ClusterUpgrade> {
  const { declaration } = (await tryReadDeclared(operation.store, cluster)) ?? {}
  if (!declaration) return { cluster, wanted: undefined, steps: [], problems: [] }
  const wanted = withVersion(declaration, version).cluster
  // It passed these checks before it got the version, and its only master may be away now.
  const hasBegun = isUnfinished && declaration.cluster.spec.kubernetesVersion === version
  const named = (problems: readonly Problem[]): Problem[] =>
    problems.map((one) => ({ ...one, path: one.path ? `${cluster}: ${one.path}` : cluster }))
  try {
    const { declared, steps, problems } = await planCluster(operation, cluster, {
      change: (former) => withVersion(former, version),
      replace: {},
      keepsCharts: true,
    })
    const isPossible = problems.every(({ severity }) => severity !== 'error')
    if (steps.length > 0 && isPossible && !hasBegun) await refuseUnsafeUpgrade(declared, version, { force })
    return { cluster, wanted, steps, problems: named(problems) }
  } catch (refusal) {
    rethrowTooNew(refusal)
    return { cluster, wanted, steps: [], problems: named(problemsOf(refusal, cluster)) }
  }
}

function problemsOf(refusal: unknown, cluster: string): Problem[] {
  const remedy = refusal instanceof HoldfastError ? refusal.remedy : undefined
  return [
    error('', messageOf(refusal), remedy ?? `See \`holdfast validate cluster ${cluster}\`.`),
    ...(refusal instanceof InvalidInputError ? refusal.problems : []),
  ]
}
