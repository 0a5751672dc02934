import type { CheckResult } from '../../control-plane/checks/check.ts'
import { chartsOf } from '../../spec/charts/presets.ts'
import { refuseDeleted } from '../../state/declared.ts'
import { type Cluster, type Operation, throwIfStopped } from '../operation.ts'
import { refuseNewerRecords } from '../records.ts'

const chartsPauseMs = 1_000

/**
 * Runs all checks at once, or waits until all pass.
 * @throws HoldfastError `checks-not-passed` if `mustPass` is set and the time is over; `cluster-deleted` as soon as
 * the cluster is gone.
 */
export async function validateCluster(
  operation: Operation,
  cluster: Cluster,
  options: {
    waitMs: number
    mustPass?: boolean
    withAddons?: boolean
    withCharts?: boolean
    asApplied?: boolean
  },
): Promise<CheckResult[]> {
  const { declaration } = cluster
  const controlPlane = await cluster.controlPlane()
  await refuseNewerRecords(operation.store, cluster.name)
  const waiting = {
    timeoutMs: options.waitMs,
    report: operation.report,
    mustPass: options.mustPass ?? false,
    between: async () => {
      throwIfStopped(operation, cluster.name)
      await refuseDeleted(operation.store, cluster.name)
    },
  }
  const isOnce = options.waitMs === 0 && !options.mustPass
  const deadline = performance.now() + options.waitMs
  const rest = () => ({ ...waiting, timeoutMs: Math.max(0, deadline - performance.now()) })
  const check = (limit: typeof waiting) =>
    controlPlane.check({
      isThorough: options.withAddons ?? false,
      asApplied: options.asApplied ?? false,
      waiting: isOnce ? undefined : limit,
    })
  const results = await check(waiting)
  // A broken application must not hold up a restore or a rotation, so only some callers ask for charts.
  const charts = (options.withCharts ?? options.withAddons) ? chartsOf(declaration) : []
  if (charts.length === 0) return results
  const { checkCharts } = await import('../charts/check.ts')
  const runChartsCheck = async () => [await checkCharts(cluster, charts)]
  const first = await runChartsCheck()
  if (isOnce || first.every(({ ok }) => ok)) return [...results, ...first]
  const { waitForResults } = await import('../../control-plane/checks/run.ts')
  const last = await waitForResults(runChartsCheck, { ...rest(), pauseMs: chartsPauseMs })
  // Some checks pass while there is no pod network.
  const hasNewNetwork = last.every(({ ok }) => ok) && charts.some(({ preset }) => preset?.isPodNetwork)
  return [...(hasNewNetwork ? await check(rest()) : results), ...last]
}

/** Between the stages of a rotation. @throws HoldfastError `checks-not-passed` */
export async function untilComplete(operation: Operation, cluster: Cluster): Promise<void> {
  await validateCluster(operation, cluster, { waitMs: 5 * 60_000, mustPass: true })
}
