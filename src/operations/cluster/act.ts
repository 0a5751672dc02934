import { type Progress, warn } from '../../base/events.ts'
import type { ObservedGroup } from '../../core/inventory.ts'
import type { Loss } from '../../core/plan/data-loss.ts'
import type { Health } from '../../core/plan/health.ts'
import { endedWithGroups } from '../../core/plan/revert.ts'
import { whyNoDrain } from '../../core/plan/roll.ts'
import { surplusWorkers } from '../../core/plan/rolling-update.ts'
import { type SeatRecord, unusedMember } from '../../core/quorum/records.ts'
import {
  type DrainSettings,
  isChartStep,
  isCloudStep,
  type NodeStep,
  type PlanStep,
} from '../../core/steps.ts'
import { admissionTimeoutMs } from '../../kube/api/admission.ts'
import { KubeApiError } from '../../kube/api/api.ts'
import { uncordon } from '../../kube/drain/cordon.ts'
import { drainNode } from '../../kube/drain/drain.ts'
import { seatFormat } from '../../state/store/etcd-records.ts'
import { keys } from '../../state/store/keys.ts'
import { withAdminApi } from '../access/admin-entry.ts'
import { setDestination } from '../backups/destination.ts'
import type { ActOnChart } from '../charts/act.ts'
import type { Cluster, Operation } from '../operation.ts'
import { changeIfPresent } from '../records.ts'
import { withEtcdMembers } from './etcd.ts'
import { finishHandOver, handOver } from './hand-over.ts'
import { untilQuorumWithout } from './health.ts'
import { isUnknown, machinesThatBlockChecks, refuseNewLosses } from './losses.ts'
import { moveWorker } from './move-worker.ts'

/** The cluster that steps act on, and what they need from the plan. */
export interface Subject {
  operation: Operation
  cluster: Cluster
  drain?: DrainSettings
  /** The cluster's health when the step was allowed to begin. */
  lastHealth?: () => Health | undefined
  /** The machines that were unhealthy when the plan was made. */
  broken?: readonly string[]
  /** The whole plan. */
  steps?: readonly PlanStep[]
  storeSettings?: () => Promise<void>
  actOnChart?: ActOnChart
}

const quorumWaitMs = 60_000

/** Runs one step of a plan. A step that is already done does nothing. */
export async function actOn(at: Subject, step: PlanStep, progress: Progress = () => {}): Promise<void> {
  const { operation, cluster } = at
  if (step.action === 'set-group') await removeExcessWorkers(at, step, progress)
  if (step.action === 'terminate-machine') {
    const { machine, spread } = step
    await vacate(at, machine, progress, { isReplaced: spread !== undefined })
    if (spread && !at.drain?.cloudOnly) {
      const terminate = async (): Promise<void> => {
        await cluster.provider.apply(cluster.name, step, operation.report, at.drain)
        await finishHandOver(at, machine, progress)
      }
      return moveWorker(at, { machine, spread }, terminate, progress)
    }
  }
  await vacateGroups(at, step, progress)
  if (isCloudStep(step)) return cluster.provider.apply(cluster.name, step, operation.report, at.drain)
  if (isChartStep(step)) return at.actOnChart?.(step, progress)
  switch (step.action) {
    case 'set-backup-destination':
      return setDestination(operation, cluster.name)
    case 'store-settings':
      return at.storeSettings?.()
    case 'store-spec':
      return cluster.provider.revisions?.publish(cluster.name)
    case 'uncordon-node':
      return uncordonNode(at, step.node)
    case 'replace-machine':
      return replaceMachine(at, step, progress)
    case 'remove-member': {
      const { where, reason, machine, seat, voters } = step
      // The drain comes first, because it can take long and is easy to undo.
      if (machine !== undefined) await vacate(at, machine, progress)
      await changeSeat(at, seat, (record) => ({ ...record, leaving: true }))
      if (machine !== undefined) {
        await cluster.provider.apply(
          cluster.name,
          { where, reason, action: 'drain-endpoint', machine },
          operation.report,
        )
        await withEtcdMembers(at.cluster, (etcd) => etcd.moveLeaders(machine))
      }
      await withEtcdMembers(at.cluster, (etcd) => etcd.remove(seat, voters, cluster.cloud.host, progress))
      return changeSeat(at, seat, (record) => ({
        ...record,
        members: { main: unusedMember(), events: unusedMember() },
      }))
    }
  }
}

async function uncordonNode({ operation, cluster, steps = [] }: Subject, node: string): Promise<void> {
  try {
    await withAdminApi(cluster, (api) => uncordon(api, node), { timeoutMs: admissionTimeoutMs })
  } catch (error) {
    // The other steps may remove the reason: a full etcd, or an unhealthy machine that served a webhook.
    if (steps.every(({ action }) => action === 'uncordon-node') || !(error instanceof KubeApiError))
      throw error
    warn(operation.report, `${node} stays cordoned: ${error.message}`)
  }
}

async function replaceMachine(at: Subject, step: NodeStep, progress: Progress): Promise<void> {
  const { operation, cluster } = at
  const { role, group: _group, ...words } = step
  const { machines, groups } = await cluster.cloud.observe(cluster.name)
  if (!machines.some(({ id }) => id === step.machine)) {
    // The machine terminated on its own, and its group has replaced it instead of shrinking.
    const group = groups.find(({ name }) => name === step.group)
    if (step.shrink && group)
      await removeExcessWorkers(at, { group: { ...group, size: group.size - 1 } }, progress, true)
    return
  }
  const health = at.lastHealth?.()
  const { problem, isDown } = health?.machines.find(({ id }) => id === step.machine) ?? {}
  const obstacle = health && whyNoDrain(health)
  await vacate(at, step.machine, progress, { canDrain: obstacle === undefined, isReplaced: true })
  if (obstacle !== undefined && !at.drain?.cloudOnly)
    warn(operation.report, `${step.machine} was not drained because ${obstacle}`)
  if (role === 'master') {
    // A drain can take minutes, and other masters may have failed since.
    await untilQuorumWithout(operation, cluster, step.machine, { timeoutMs: quorumWaitMs, progress })
    if (!isDown)
      await withEtcdMembers(at.cluster, (etcd) => etcd.moveLeaders(step.machine)).catch((error: unknown) => {
        // If an unhealthy leader cannot transfer leadership, the others elect a new one.
        if (problem === undefined) throw error
      })
  }
  progress('shutting down the machine')
  await cluster.provider.apply(
    cluster.name,
    { ...words, action: 'terminate-machine' },
    operation.report,
    at.drain,
  )
  if (obstacle === undefined && !at.drain?.cloudOnly) await finishHandOver(at, step.machine, progress)
}

/**
 * Drains and terminates the excess workers before their group shrinks.
 * @param isReplaced a surge machine takes their place
 */
async function removeExcessWorkers(
  at: Subject,
  { group, removes }: { group: ObservedGroup; removes?: readonly string[] },
  progress: Progress,
  isReplaced = false,
): Promise<void> {
  const { operation, cluster } = at
  const { machines } = await cluster.cloud.observe(cluster.name)
  const results = await Promise.allSettled(
    surplusWorkers(group, machines, removes).map(async ({ id }) => {
      await vacate(at, id, progress, { isReplaced })
      const words = { where: `machine ${id}`, reason: `group ${group.name} scales down` }
      const step = { ...words, action: 'terminate-machine', machine: id, shrink: true } as const
      await cluster.provider.apply(cluster.name, step, operation.report, at.drain)
    }),
  )
  for (const result of results) if (result.status === 'rejected') throw result.reason
}

/** Vacates the machines that go with their group. */
async function vacateGroups(at: Subject, step: PlanStep, progress: Progress): Promise<void> {
  const { operation, cluster } = at
  if (step.action !== 'delete-group' && step.action !== 'set-group' && !step.groups) return
  const ended = endedWithGroups(step, await cluster.cloud.observe(cluster.name))
  // Masters have been drained when they left etcd, or are stopped. The last of them may outlive the API.
  const masters = ended.filter(({ role }) => role === 'master')
  await refuseNewLosses(operation, cluster, masters, { isExcused: isUnknown })
  const results = await Promise.allSettled(
    ended.filter(({ role }) => role === 'node').map(({ id }) => vacate(at, id, progress)),
  )
  for (const result of results) if (result.status === 'rejected') throw result.reason
}

/**
 * Drains a machine that is about to be terminated, and hands over its labels and taints. It checks for data before the
 * drain, because pods show where some data is, and afterwards, because a drain can take minutes.
 */
async function vacate(
  at: Subject,
  machine: string,
  progress: Progress,
  { canDrain = true, isReplaced = false } = {},
): Promise<void> {
  const { operation, cluster, drain: settings, broken = [] } = at
  const { endpoint, machines } = await cluster.cloud.observe(cluster.name)
  const blocking = machinesThatBlockChecks(at.lastHealth?.())
  const isExcused = (loss: Loss, id: string): boolean => isUnknown(loss) && blocking.includes(id)
  const leaving = machines.filter(({ id }) => id === machine)
  const check = (): Promise<void> => refuseNewLosses(operation, cluster, leaving, { isExcused, progress })
  await check()
  if (!canDrain || !endpoint) return
  const isBroken = broken.includes(machine)
  const isRequired = !isBroken && !settings?.cloudOnly
  const labels = leaving[0] && handOver(at, leaving[0], { isReplaced, isRequired })
  // The pods of a cluster's only machine have nowhere to go.
  if (!settings?.cloudOnly && machines.length > 1) {
    await labels?.beforeDrain()
    await withAdminApi(cluster, (api) => drainNode(api, machine, { ...settings, isBroken, progress }), {
      timeoutMs: admissionTimeoutMs,
    })
    await check()
  }
  await labels?.beforeTermination()
}

/** Uses compare-and-swap, because the seat's master writes to the record too. */
async function changeSeat(
  { operation: { store }, cluster }: Subject,
  seat: string,
  change: (record: SeatRecord) => SeatRecord,
): Promise<void> {
  await changeIfPresent(store, keys.seat(cluster.name, seat), seatFormat, change, 10)
}
