import { asStep } from '../../base/events.ts'
import { refuseLosses } from '../../core/plan/consent.ts'
import type { Declaration } from '../../spec/types.ts'
import { backUpBeforeUpgrade, backupNote, versionLeftBy } from '../backups/before-upgrade.ts'
import { keepingLock, refuseLostLock, withOperationLock } from '../lock.ts'
import type { Operation } from '../operation.ts'
import { type Applied, type ApplyOptions, applyCluster } from './apply.ts'
import { throwOnProblems } from './create.ts'
import { type Plan, type PlanOptions, planCluster } from './plan.ts'
import { writeDeclared } from './replace.ts'

/** What a command prints about a change. */
export type ShownChange = Pick<Applied, 'cluster' | 'steps' | 'quorum' | 'problems' | 'mayBeIncomplete'> &
  Partial<Pick<Applied, 'notes'>>

export interface ChangeOptions extends ApplyOptions, Pick<PlanOptions, 'allowsDowngrade' | 'liftsHolds'> {
  /** If false, the change is only planned, and nothing is stored. */
  apply: boolean
  /** Whether etcd is backed up before the Kubernetes version changes. Default: true. */
  backsUp?: boolean
  /** Called once the change is known to be possible, before it is stored. */
  beforeChange?: (plan: Plan) => Promise<void>
}

/**
 * Changes a spec, applies it, and waits until the cluster is ready. If interrupted, the same command resumes.
 * Charts are left to `update`, so that they cannot block machine repairs.
 * @throws InvalidInputError with all problems. Nothing is changed in that case.
 */
export async function changeCluster(
  operation: Operation,
  cluster: string,
  change: (declaration: Declaration) => Declaration,
  { apply, backsUp = true, beforeChange, ...options }: ChangeOptions,
): Promise<Applied> {
  const { replace, maxUnavailable, roles, spreadsDns, onlyUpgrades, taints, allowsDowngrade, liftsHolds } =
    options
  const asked = {
    change,
    replace,
    maxUnavailable,
    roles,
    spreadsDns,
    onlyUpgrades,
    taints,
    allowsDowngrade,
    liftsHolds,
    keepsCharts: true,
    cache: {},
  }
  if (!apply) {
    const plan = await planCluster(operation, cluster, asked)
    const isBackedUp = backsUp && (await versionLeftBy(operation, plan)) !== undefined
    return isBackedUp ? { ...plan, notes: [...plan.notes, backupNote] } : plan
  }
  return withOperationLock(operation, cluster, async (lock) => {
    const plan = await asStep(operation.report, 'examine', `Examine ${cluster}`, () =>
      planCluster(operation, cluster, { ...asked, errorsOnly: true }),
    )
    const { problems, declared } = plan
    throwOnProblems(problems, `${cluster} cannot be changed like this`)
    refuseLosses(operation, problems)
    const isRepair = replace?.machines !== undefined || options.drain?.cloudOnly === true
    // Before the spec is stored, so that the backup has the old one.
    if (backsUp) await backUpBeforeUpgrade(operation, plan, isRepair)
    await beforeChange?.(plan)
    await refuseLostLock(lock, cluster)
    await writeDeclared(operation, declared, change(declared.declaration))
    const how = {
      ...options,
      former: declared.declaration,
      wait: true,
      keepsCharts: true,
      cache: asked.cache,
    }
    return applyCluster(keepingLock(operation, cluster, lock), cluster, how)
  })
}
