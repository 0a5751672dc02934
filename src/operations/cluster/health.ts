import { HoldfastError, messageOf } from '../../base/errors.ts'
import { type Progress, warn } from '../../base/events.ts'
import { untilClear } from '../../base/until.ts'
import type { CheckResult } from '../../control-plane/checks/check.ts'
import type { CheckContext } from '../../control-plane/checks/context.ts'
import { waitForResults } from '../../control-plane/checks/run.ts'
import { observeEtcd, observeHealth } from '../../control-plane/seats/checks/health.ts'
import { type Health, whyNeeded } from '../../core/plan/health.ts'
import {
  afterObservation,
  afterSteps,
  drainsApplications,
  mayHeal,
  type Obstacle,
  obstacles,
  type Roll,
  unproven,
} from '../../core/plan/roll.ts'
import type { PlanStep } from '../../core/steps.ts'
import { refuseDeleted } from '../../state/declared.ts'
import type { Guard } from '../baseline/guard.ts'
import { type Cluster, type Operation, throwIfStopped } from '../operation.ts'
import { withEtcdMembers } from './etcd.ts'
import { testControllerManager } from './test-controller-manager.ts'

/** Each poll runs every check, and new machines need the CPU too. */
const pauseMs = 1_000
const slowPauseMs = 2_000
/** Grace period for already failing checks once the unhealthy machines are gone. They may have another cause. */
const healWithinMs = 60_000
/** Each attempt to start a pod creates a namespace. */
const smokeTestPauseMs = 10_000

async function withContext<T>(cluster: Cluster, action: (context: CheckContext) => Promise<T>): Promise<T> {
  const context = await (await cluster.controlPlane()).openCheckContext?.()
  if (!context) throw new Error(`${cluster.name} has no replaceable machines`)
  try {
    return await action(context)
  } finally {
    context.close()
  }
}

/**
 * Waits until etcd would keep quorum without this master.
 * @throws HoldfastError `cluster-incomplete`
 */
export const untilQuorumWithout = (
  operation: Operation,
  cluster: Cluster,
  machine: string,
  { timeoutMs, progress }: { timeoutMs: number; progress: Progress },
): Promise<void> =>
  withContext(cluster, async (context) => {
    const reason = await untilClear(
      async () => {
        context.nextRound()
        const [{ machines }, etcd] = await Promise.all([context.inventory(), observeEtcd(context)])
        const why = whyNeeded({ machines, etcd }, machine)
        if (why !== undefined) throwIfStopped(operation)
        return why
      },
      { timeoutMs, everyMs: pauseMs, progress },
    )
    if (reason === undefined) return
    throw new HoldfastError('cluster-incomplete', `${machine} was not replaced: ${reason}`, {
      remedy: `See \`holdfast etcd status ${cluster.name}\`, then rerun the command.`,
    })
  })

const cannotStart = (cluster: Cluster, { title, reason }: Obstacle): HoldfastError =>
  new HoldfastError('cluster-incomplete', `${title}, so no further changes were made: ${reason}`, {
    remedy: `If a new setting or version is the cause, revert it with \`holdfast edit cluster ${cluster.name}\`. Then run \`holdfast rolling-update cluster ${cluster.name} --yes\`: it replaces this machine first.`,
  })

/** Checks the cluster's health between the steps of a plan that replaces machines. */
interface Gate {
  /**
   * Waits until these steps can begin safely.
   * @throws HoldfastError `checks-not-passed`, with the obstacles.
   */
  pass(next: readonly PlanStep[] | 'end', timeoutMs: number): Promise<void>
  /** The observation that let the last steps begin. */
  lastHealth(): Health | undefined
}

export function openGate(
  operation: Operation,
  cluster: Cluster,
  begun: Roll,
  guard: Pick<Guard, 'test'> | undefined,
): Gate {
  const { cloud } = cluster
  let roll = begun
  let lastHealth: Health | undefined
  let failedSmokeTest: { atMs: number; obstacles: Obstacle[] } | undefined

  async function observe(context: CheckContext, next: readonly PlanStep[] | 'end'): Promise<Obstacle[]> {
    const health = await observeHealth(context).catch(messageOf)
    if (typeof health === 'string') return [{ title: 'The cloud is reachable', reason: health }]
    lastHealth = health
    roll = afterObservation(roll, health)
    // Agents cannot be relied on to disarm the alarm, because no new master can register while it is active.
    // If this fails, the next poll retries.
    if (roll.tookMaster && Object.values(health.etcd).some(({ alarm }) => alarm === 'NOSPACE'))
      await withEtcdMembers(cluster, (etcd) => etcd.disarmIfBelowQuota()).catch(() => {})
    const found = obstacles(roll, health, next)
    return found.length > 0
      ? found
      : startPodsOn(unproven(roll, health, next), drainsApplications(health, next))
  }

  /**
   * If no pod can be created at all, such as while a webhook is down, the machine is not to blame. That still blocks
   * a drain, because the evicted pods could not be recreated.
   */
  async function startPodsOn(machines: readonly string[], isBeforeDrain: boolean): Promise<Obstacle[]> {
    if (machines.length === 0 || !guard) return []
    if (failedSmokeTest && performance.now() - failedSmokeTest.atMs < smokeTestPauseMs)
      return failedSmokeTest.obstacles
    const found: Obstacle[] = []
    for (const [id, { tests, hadPod }] of await guard.test(machines)) {
      if (!machines.includes(id)) continue
      const { result, reason } = tests.pods
      if (result !== 'failed') roll = { ...roll, proven: [...roll.proven, id] }
      if (result === 'failed' && (hadPod || isBeforeDrain))
        found.push({ title: `Pods start on ${id}`, reason })
      else if (result !== 'passed')
        warn(operation.report, `Cannot determine whether pods start on ${id}: ${reason}`)
    }
    failedSmokeTest = found.length > 0 ? { atMs: performance.now(), obstacles: found } : undefined
    return found
  }

  return {
    lastHealth: () => lastHealth,
    async pass(next, timeoutMs) {
      const deadline = performance.now() + timeoutMs
      let healedByMs: number | undefined
      const isHealing = (): boolean => {
        if (next !== 'end' || !lastHealth || !mayHeal(roll, lastHealth)) return false
        healedByMs ??= Math.min(performance.now() + healWithinMs, deadline - slowPauseMs)
        return performance.now() < healedByMs
      }
      await withContext(cluster, async (context) => {
        const results = async (): Promise<CheckResult[]> => {
          const found = await observe(context, next)
          const final = found.find(({ isFinal }) => isFinal)
          if (final) throw cannotStart(cluster, final)
          const awaited = found.length === 0 && isHealing() ? (lastHealth?.failing ?? []) : found
          return awaited.map((one) => ({ name: 'roll', ...one, ok: false }))
        }
        await waitForResults(results, {
          timeoutMs,
          pauseMs: cloud.limits.isSlow ? slowPauseMs : pauseMs,
          report: operation.report,
          mustPass: true,
          between: async () => {
            throwIfStopped(operation)
            await refuseDeleted(operation.store, cluster.name)
          },
        })
        const taken =
          next === 'end'
            ? []
            : next.flatMap((step) =>
                step.action === 'replace-machine' && step.role === 'master' ? step.machine : [],
              )
        if (!lastHealth || !roll.isTrial || roll.cloudOnly || taken.every((id) => roll.broken.includes(id)))
          return
        const failure = await testControllerManager({ cloud, report: operation.report }, context, lastHealth)
        if (failure)
          throw cannotStart(cluster, { title: `Machine ${failure.machine} is unhealthy`, ...failure })
      })
      if (next !== 'end') roll = afterSteps(roll, next)
    },
  }
}
