import { HoldfastError } from '../../base/errors.ts'
import { asStep } from '../../base/events.ts'
import type { Cloud, OperatorContext } from '../../clouds/cloud.ts'
import type { Machine } from '../../core/inventory.ts'
import { oldestFirst } from '../../core/plan/versions.ts'
import type { SeatRecord, Stamp } from '../../core/quorum/records.ts'
import type { EtcdName } from '../../spec/types.ts'
import { genesisFormat, seatFormat } from '../../state/store/etcd-records.ts'
import { keys } from '../../state/store/keys.ts'
import { changeRecord } from '../../state/store/store.ts'
import type { LostEtcd, RebuildContext } from '../control-plane.ts'
import { isOnVolume, refuseOutdatedPlan, withCopiedSource } from './copies.ts'
import { runTask } from './machine-task.ts'

/** A cluster's running masters, and the records of their seats. */
export interface Seats {
  cluster: string
  cloud: Cloud
  masters: Machine[]
  seats: SeatRecord[]
}

/**
 * No agent runs until every reachable disk has the next generation or no data at all. Otherwise, members of the old
 * generation could find each other. The state store is updated last, and until then the agents change nothing.
 */
export async function nextGeneration(
  context: OperatorContext,
  left: Seats,
  etcds: readonly LostEtcd[],
  dependencies: RebuildContext,
): Promise<void> {
  const { cluster, cloud, masters } = left
  const hosts = await Promise.all(masters.map(({ id }) => cloud.host(id)))
  const step = <T>(id: string, title: string, action: () => Promise<T>): Promise<T> =>
    asStep(context.report, id, title, action)
  await dependencies.refuseLostLock()
  await step('pause', 'Pause the masters’ agents', () =>
    Promise.all(hosts.map((host) => host.run(pauseAgent))),
  )
  try {
    const stamps: Stamp[] = []
    const prepared: LostEtcd[] = []
    for (const etcd of etcds) {
      const { from } = etcd.decision
      const title = `Prepare etcd ${etcd.etcd} from ${from.where}`
      stamps.push(await step(`prepare ${etcd.etcd}`, title, () => prepare(left, etcd, dependencies)))
      if (etcd.decision.do === 'rebuild') prepared.push(await withCopiedSource(left, etcd))
    }
    await dependencies.refuseLostLock()
    await step('advance', 'Activate the new data', async () => {
      // A slow upload may have outlasted the pause.
      await Promise.all(hosts.map((host) => host.run(pauseAgent)))
      const generations = Object.fromEntries(stamps.map(({ etcd, generation }) => [etcd, generation]))
      const seats = Object.fromEntries(stamps.map(({ etcd, seat }) => [etcd, seat]))
      const rebuilt = left.seats.filter(({ seat }) => stamps.some((stamp) => stamp.seat === seat))
      const isRebuilt = ({ id }: Machine): boolean => rebuilt.some(({ machine }) => machine === id)
      for (const some of [masters.filter((one) => !isRebuilt(one)), masters.filter(isRebuilt)]) {
        // The first check spares a cluster that works again. The second reads the final logs of the other masters.
        if (!dependencies.isRollback) await refuseOutdatedPlan(left, prepared)
        await Promise.all(some.map((one) => runTask(cloud, one, 'advance', { ...generations, seats })))
      }
    })
    for (const stamp of stamps) await recordGeneration(context, cluster, stamp)
  } finally {
    await step('resume', 'Resume the agents', () => resumeAgents(left))
  }
}

/** If the command is killed, this unit restarts the agent. */
const later = 'holdfast-agent-later'
const pauseAgent = [
  'sh',
  '-c',
  `systemctl stop ${later}.timer 2>/dev/null; systemd-run --quiet --collect --unit=${later} --on-active=30m systemctl start holdfast-agent && systemctl stop holdfast-agent`,
] as const
const resumeAgent = ['sh', '-c', `systemctl stop ${later}.timer; systemctl start holdfast-agent`] as const

export async function resumeAgents({ cloud, masters }: Seats): Promise<void> {
  await Promise.all(masters.map(async ({ id }) => (await cloud.host(id)).run(resumeAgent)))
}

/**
 * The master that prepares the new data: the one that holds it or, for a backup, the first with the oldest version.
 * @param holder the machine that has the data, unless it is a backup
 */
export function preparingMaster({ seats, masters }: Seats, holder?: string): Machine | undefined {
  const bySeat = seats.toSorted((one, other) => one.seat.localeCompare(other.seat))
  const seated = bySeat.flatMap(({ machine }) => masters.filter(({ id }) => id === machine))
  return holder === undefined ? oldestFirst(seated)[0] : seated.find(({ id }) => id === holder)
}

async function prepare(
  left: Seats,
  { etcd, genesis, decision }: LostEtcd,
  { withSnapshot }: RebuildContext,
): Promise<Stamp> {
  const { from } = decision
  if (decision.do === 'finish' && isOnVolume(from)) return from.found.stamp
  const master = preparingMaster(left, isOnVolume(from) ? from.machine : undefined)
  const seat = left.seats.find(({ machine }) => machine === master?.id)
  if (!seat || !master) throw new HoldfastError('no-machine-runs', `No master of ${left.cluster} is running`)
  const host = await left.cloud.host(seat.machine)
  const request = {
    etcd,
    seat: seat.seat,
    record: seat.members[etcd],
    epoch: seat.epoch,
    uuid: genesis.uuid,
    generation: decision.do === 'rebuild' ? decision.generation : from.generation,
    formerGeneration: from.generation,
  }
  if (isOnVolume(from))
    return runTask(left.cloud, master, 'prepare', { ...request, from: { folder: from.found.folder } })
  if (!from.backup) throw new Error(`${from.where} has no agent`)
  const remote = `/var/lib/holdfast/${from.backup.id}.db`
  await withSnapshot(from.backup, (file) => host.upload(file, remote))
  try {
    return await runTask(left.cloud, master, 'prepare', { ...request, from: { snapshot: remote } })
  } finally {
    await host.run(['rm', '-f', remote]).catch(() => {})
  }
}

/**
 * The seat record is written first. While the genesis record still has the old generation, the seat's agent treats the
 * store as rolled back and runs the member anyway.
 */
async function recordGeneration({ store }: OperatorContext, cluster: string, stamp: Stamp): Promise<void> {
  const { etcd, seat, volumeId, epoch, memberId, uuid, generation, attempt } = stamp
  await changeRecord(store, keys.seat(cluster, seat), seatFormat, (record) => ({
    ...record,
    members: { ...record.members, [etcd]: { state: 'voter', memberId, volumeId, epoch } },
  }))
  await changeRecord(store, keys.genesis(cluster, etcd as EtcdName), genesisFormat, () => ({
    uuid,
    generation,
    attempt,
    phase: 'formed' as const,
    founders: [seat],
  }))
}
