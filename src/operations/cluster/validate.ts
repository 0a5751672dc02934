import type { CheckResult } from '../../clouds/check-result.ts'
import { refuseDeleted } from '../base/declared.ts'
import { refuseNewerRecords } from '../base/newer-records.ts'
import { controlPlaneOf } from '../control-plane.ts'
import { type Operation, throwIfStopped } from '../operation.ts'

/**
 * Runs all checks at once, or waits until all pass.
 * @throws HoldfastError `checks-not-passed` if `mustPass` is set and the time is over; `cluster-deleted` as soon as
 * the cluster is gone.
 */
export async function validateCluster(
  operation: Operation,
  cluster: string,
  options: { waitMs: number; mustPass?: boolean; withAddons?: boolean; asApplied?: boolean },
): Promise<CheckResult[]> {
  const controlPlane = await controlPlaneOf(operation, cluster)
  await refuseNewerRecords(operation.store, cluster)
  const waiting = {
    timeoutMs: options.waitMs,
    report: operation.report,
    mustPass: options.mustPass ?? false,
    between: async () => {
      throwIfStopped(operation, cluster)
      await refuseDeleted(operation.store, cluster)
    },
  }
  const isOnce = options.waitMs === 0 && !options.mustPass
  return controlPlane.check({
    isThorough: options.withAddons ?? false,
    asApplied: options.asApplied ?? false,
    waiting: isOnce ? undefined : waiting,
  })
}

/** Between the stages of a rotation. @throws HoldfastError `checks-not-passed` */
export async function untilComplete(operation: Operation, cluster: string): Promise<void> {
  await validateCluster(operation, cluster, { waitMs: 5 * 60_000, mustPass: true })
}
