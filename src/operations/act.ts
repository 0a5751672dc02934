import { type Cloud, isCloudStep, type ObservedGroup, type PlanStep } from '../clouds/cloud.ts'
import { drainNode } from '../controlplane/drain.ts'
import { surplusWorkers } from '../plan/surplus.ts'
import { type SeatRecord, unusedMember } from '../quorum/records.ts'
import { seatFormat } from '../store/etcd-records.ts'
import { keys } from '../store/keys.ts'
import { StoreConflictError } from '../store/store.ts'
import { withAdminApi } from './admin-entry.ts'
import { withEtcdMembers } from './etcd-members.ts'
import type { Operation } from './operation.ts'

/** What steps change. */
export interface Subject {
  operation: Operation
  cloud: Cloud
  cluster: string
}

const drainTimeoutMs = 5 * 60_000

/** Carries out one step of a plan. A step that is already true does nothing. */
export async function actOn(
  at: Subject,
  step: PlanStep,
  progress: (detail: string) => void = () => {},
): Promise<void> {
  const { operation, cloud, cluster } = at
  if (step.action === 'set-group') await removeSurplus(at, step.group, progress)
  if (isCloudStep(step)) return cloud.carryOut(cluster, step, operation.report)
  switch (step.action) {
    case 'replace-machine': {
      const { machines } = await cloud.observe(cluster)
      if (!machines.some(({ id }) => id === step.machine)) return
      await drain(at, step.machine, progress)
      if (step.role === 'master') await withEtcdMembers(at, (etcd) => etcd.moveLeaders(step.machine))
      progress('its machine shuts down')
      const { role: _role, group: _group, ...words } = step
      return cloud.carryOut(cluster, { ...words, action: 'terminate-machine' }, operation.report)
    }
    case 'remove-member': {
      const { where, reason, machine, seat, voters } = step
      await changeSeat(at, seat, (record) => ({ ...record, leaving: true }))
      if (machine !== undefined) {
        await drain(at, machine, progress)
        await cloud.carryOut(cluster, { where, reason, action: 'drain-endpoint', machine }, operation.report)
        await withEtcdMembers(at, (etcd) => etcd.moveLeaders(machine))
      }
      await withEtcdMembers(at, (etcd) => etcd.remove(seat, voters, cloud.host, progress))
      return changeSeat(at, seat, (record) => ({
        ...record,
        members: { main: unusedMember(), events: unusedMember() },
      }))
    }
  }
}

/** A group of workers gets smaller after the pods have left the machines that go. */
async function removeSurplus(
  at: Subject,
  group: ObservedGroup,
  progress: (detail: string) => void,
): Promise<void> {
  const { operation, cloud, cluster } = at
  const { machines } = await cloud.observe(cluster)
  await Promise.all(
    surplusWorkers(group, machines).map(async ({ id }) => {
      await drain(at, id, progress)
      const words = { where: `machine ${id}`, reason: `group ${group.name} gets smaller` }
      const step = { ...words, action: 'terminate-machine', machine: id, shrink: true } as const
      await cloud.carryOut(cluster, step, operation.report)
    }),
  )
}

async function drain(
  { operation, cloud, cluster }: Subject,
  machine: string,
  progress: (detail: string) => void,
): Promise<void> {
  if (!(await cloud.observe(cluster)).endpoint) return
  await withAdminApi(operation, cluster, (api) =>
    drainNode(api, machine, { timeoutMs: drainTimeoutMs, progress }),
  )
}

const attempts = 10

/** Uses compare-and-swap, because the seat's master writes to the record too. */
async function changeSeat(
  { operation: { store }, cluster }: Subject,
  seat: string,
  change: (record: SeatRecord) => SeatRecord,
): Promise<void> {
  const key = keys.seat(cluster, seat)
  for (let attempt = 1; ; attempt++) {
    const stored = await store.get(key)
    if (!stored) return
    const record = change(seatFormat.parse(stored.value, key))
    try {
      await store.put(key, seatFormat.write(record), { ifRevision: stored.revision })
      return
    } catch (error) {
      if (!(error instanceof StoreConflictError) || attempt === attempts) throw error
    }
  }
}
