import type { Problem } from '../base/errors.ts'
import { cloudProblems } from '../clouds/aws/spec/validate.ts'
import { backupProblems } from './backups.ts'
import { balancerProblems } from './balancer.ts'
import { chartProblems } from './charts/validate.ts'
import { repairProblems } from './repair.ts'
import { settingsProblems } from './settings/validate.ts'
import type { Declaration } from './types.ts'
import { clusterProblems } from './validate-cluster.ts'
import { groupProblems } from './validate-groups.ts'
import { masterProblems } from './validate-masters.ts'
import { type HostRoute, rangeProblems } from './validate-ranges.ts'

/** Facts about the host that affect whether a declaration is valid. */
export interface Circumstances {
  /** Without the default route and the cluster's own devices. */
  hostRoutes?: readonly HostRoute[]
}

export const routesOf = ({ hostRoutes = [] }: Circumstances): string[] => hostRoutes.map(({ cidr }) => cidr)

/**
 * Returns all problems of a declaration at once. Pure. Paths begin with `cluster` or `groups[i]`. Errors with
 * `blocks: 'update'` do not prevent storing the declaration.
 */
export function validateDeclaration(declaration: Declaration, circumstances: Circumstances = {}): Problem[] {
  return [
    ...clusterProblems(declaration),
    ...rangeProblems(declaration, circumstances.hostRoutes ?? []),
    ...groupProblems(declaration),
    ...repairProblems(declaration.groups),
    ...backupProblems(declaration.cluster),
    ...settingsProblems(declaration),
    ...chartProblems(declaration),
    ...masterProblems(declaration),
    ...cloudProblems(declaration),
    ...balancerProblems(declaration.cluster.spec),
  ]
}

/** Errors that are always fatal, errors that only block `update cluster --yes`, and warnings. */
export interface SortedProblems {
  errors: Problem[]
  blockers: Problem[]
  warnings: Problem[]
}

export const sortProblems = (problems: readonly Problem[]): SortedProblems => ({
  errors: problems.filter((problem) => problem.severity === 'error' && problem.blocks !== 'update'),
  blockers: problems.filter((problem) => problem.severity === 'error' && problem.blocks === 'update'),
  warnings: problems.filter((problem) => problem.severity === 'warning'),
})
