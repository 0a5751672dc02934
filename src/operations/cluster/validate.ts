import { warn } from '../../base/events.ts'
import {
  type CheckResult,
  type ExtraChecks,
  notChecked,
  type Tolerance,
  type Waiting,
} from '../../control-plane/checks/check.ts'
import { withLockoutNamed } from '../../control-plane/checks/lockout.ts'
import { isAwaited, toleratedByChanges } from '../../control-plane/checks/tolerance.ts'
import { apiServicesPath } from '../../kube/api/admission.ts'
import { rookGroup } from '../../kube/api/ceph.ts'
import { chartsOf } from '../../spec/charts/presets.ts'
import { refuseDeleted } from '../../state/declared.ts'
import type { Seen } from '../diagnosis/check.ts'
import type { Diagnosed } from '../diagnosis/diagnose.ts'
import { type Cluster, type Operation, throwIfStopped } from '../operation.ts'
import { refuseNewerRecords } from '../records.ts'

const chartsPauseMs = 1_000
/** With this much time left, the smoke test uses longer timeouts. */
const longTimeoutsFromMs = 45_000
/** Each round creates namespaces and starts pods. */
const smokeTestPauseMs = 3_000

const withoutSmokeTest: CheckResult = {
  name: 'trial',
  title: 'Pods start, resolve names and connect',
  ...notChecked('on a cluster that was only adopted or protected, the smoke test needs --trial'),
}

interface ValidateOptions {
  waitMs: number
  mustPass?: boolean
  /** The failures not to wait for. Default: none with `withAddons`, otherwise `toleratedByChanges`. */
  tolerates?: Tolerance
  /** Adds the checks that only `validate` runs. */
  withAddons?: boolean
  withCharts?: boolean
  asApplied?: boolean
  /** See `Upkeep.check`. */
  isQuick?: boolean
  /** Needs `withAddons`. `if-managed` skips a cluster that was only adopted. Default: no smoke test. */
  trial?: 'always' | 'if-managed' | undefined
  /** Needs `withAddons`. Gets the details of the `diagnosis` check. */
  onDiagnosis?: (found: Diagnosed) => void
}

/**
 * Runs all checks once, or waits until all pass. The results include the failures that were tolerated.
 * @throws HoldfastError `checks-not-passed` if `mustPass` is set and the wait times out; `cluster-deleted` as soon as
 * the cluster is gone.
 */
export async function validateCluster(
  operation: Operation,
  cluster: Cluster,
  options: ValidateOptions,
): Promise<CheckResult[]> {
  const controlPlane = await cluster.controlPlane()
  await refuseNewerRecords(operation.store, cluster.name)
  const waiting = {
    timeoutMs: options.waitMs,
    report: operation.report,
    mustPass: options.mustPass ?? false,
    tolerates: options.tolerates ?? (options.withAddons ? [] : toleratedByChanges),
    between: async () => {
      throwIfStopped(operation)
      await refuseDeleted(operation.store, cluster.name)
    },
  }
  const isOnce = options.waitMs === 0 && !options.mustPass
  const deadline = performance.now() + options.waitMs
  const rest = () => ({ ...waiting, timeoutMs: Math.max(0, deadline - performance.now()) })
  const scope = {
    isThorough: options.withAddons ?? false,
    asApplied: options.asApplied ?? false,
    isQuick: options.isQuick,
    comparisons: new Map(),
  }
  const check = (limit: Waiting) => controlPlane.check({ ...scope, waiting: limit })
  const seen: Seen = {}
  let mayHaveRook = true
  const beside: ExtraChecks = async (context, isAdopted) => {
    if (!options.withAddons) return []
    seen.inventory = await context.inventory().catch(() => undefined)
    // The other checks list these too. Kubernetes registers one for each group of custom resources.
    mayHaveRook = await context.objects(apiServicesPath).then(
      (all) => all.some(({ metadata }) => metadata?.name?.endsWith(`.${rookGroup}`)),
      () => true,
    )
    if (!options.trial || (isAdopted && options.trial !== 'always')) {
      // After a smoke test, this list would be out of date.
      const { systemPods } = await import('../diagnosis/check.ts')
      seen.pods = await systemPods(context).catch(() => undefined)
      return options.trial ? [withoutSmokeTest] : []
    }
    const { smokeTestChecks } = await import('./smoke-test.ts')
    const isPatient = rest().timeoutMs > longTimeoutsFromMs
    return smokeTestChecks(operation, cluster, context, { isPatient })
  }
  const checkOnce = async (): Promise<CheckResult[]> => {
    const found = await controlPlane.check({ ...scope, waiting: undefined, beside })
    // An interrupted smoke test is inconclusive.
    if (options.trial) throwIfStopped(operation)
    return found
  }
  /** Runs once, and shows a wait only if that is not enough. */
  const untilPassed = async (run: () => Promise<CheckResult[]>, pauseMs: number) => {
    const first = await run()
    if (isOnce || first.every(({ ok }) => ok)) return first
    const { waitForResults } = await import('../../control-plane/checks/run.ts')
    return waitForResults(run, { ...rest(), pauseMs })
  }

  let results = await (isOnce ? checkOnce() : check(waiting))
  // An unhealthy application must not block a restore or a rotation, so only some callers ask for charts.
  const charts = (options.withCharts ?? options.withAddons) ? chartsOf(cluster.declaration) : []
  let ofCharts: CheckResult[] = []
  if (charts.length > 0) {
    const { checkCharts } = await import('../charts/check.ts')
    let rounds = 0
    const run = async () => {
      rounds += 1
      return [await checkCharts(cluster, charts)]
    }
    ofCharts = await untilPassed(run, chartsPauseMs)
    // Commands tolerate some failures while there is no pod network.
    const isNew = rounds > 1 && ofCharts.every(({ ok }) => ok)
    if (isNew && charts.some(({ preset }) => preset?.isPodNetwork)) results = await check(rest())
  }
  const hasRook = charts.length > 0 && cluster.declaration.cluster.spec.addons.rook
  const isUnreachable = results.some(({ name, ok }) => !ok && (name === 'api' || name === 'apiservers'))
  if (hasRook || (options.withAddons && !isUnreachable && mayHaveRook)) {
    const { checkCeph } = await import('../ceph/check.ts')
    ofCharts.push(...(await untilPassed(() => checkCeph(cluster), chartsPauseMs)))
  }
  // The smoke test runs last, because it needs everything else. After a timeout, it still runs once to report causes.
  if (options.trial && !isOnce)
    results = await (rest().timeoutMs > 0 ? untilPassed(checkOnce, smokeTestPauseMs) : checkOnce())
  results = [...results, ...ofCharts]
  const ofWorkers = results.find(({ name, ok }) => name === 'workers-ready' && !ok)
  if (options.mustPass && ofWorkers && !isAwaited(ofWorkers, waiting.tolerates))
    warn(operation.report, `Not all workers are ready: ${ofWorkers.reason}`)
  if (!options.withAddons) return results
  const { checkNextBoot, checkSystemComponents } = await import('../diagnosis/check.ts')
  const checkComponents = (): Promise<CheckResult[]> => {
    const known = { ...seen }
    seen.pods = undefined
    return checkSystemComponents(operation, cluster, results, known, options.onDiagnosis)
  }
  const { checkBackupsHere } = await import('../backups/checks.ts')
  const [ofBackups, ofBoot, ofComponents] = await Promise.all([
    checkBackupsHere(operation, cluster, results),
    options.isQuick ? [] : checkNextBoot(cluster, results),
    // A component may still be recovering from what the other checks waited for.
    results.every(({ ok }) => ok) ? untilPassed(checkComponents, smokeTestPauseMs) : checkComponents(),
  ])
  return withLockoutNamed([...results, ...ofBackups, ...ofBoot, ...ofComponents])
}

/** Between the stages of a rotation. @throws HoldfastError `checks-not-passed` */
export async function untilClusterReady(operation: Operation, cluster: Cluster): Promise<void> {
  await validateCluster(operation, cluster, { waitMs: 5 * 60_000, mustPass: true })
}
