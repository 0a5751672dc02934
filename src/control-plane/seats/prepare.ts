import { randomUUID } from 'node:crypto'
import { HoldfastError, messageOf } from '../../base/errors.ts'
import { warn } from '../../base/events.ts'
import type { Cloud, OperatorContext } from '../../clouds/cloud.ts'
import type { Machine } from '../../core/inventory.ts'
import { oldestFirst } from '../../core/plan/versions.ts'
import type { SeatRecord, Stamp } from '../../core/quorum/records.ts'
import type { LostEtcd, RebuildContext } from '../control-plane.ts'
import { isOnVolume } from './copies.ts'
import { handshakeWithAgent, runTask } from './machine-task.ts'

/** A cluster's running masters, and the records of their seats. */
export interface Seats {
  cluster: string
  cloud: Cloud
  masters: Machine[]
  seats: SeatRecord[]
}

/** The members that a generation begins with. The first is on the master that had the data. */
export type Founders = readonly [Stamp, ...Stamp[]]

/**
 * The master that prepares the new data: the one that holds it or, for a backup, the first with the oldest version.
 * @param holder the machine that has the data, unless it is a backup
 */
export function preparingMaster({ seats, masters }: Seats, holder?: string): Machine | undefined {
  const bySeat = seats.toSorted((one, other) => one.seat.localeCompare(other.seat))
  const seated = bySeat.flatMap(({ machine }) => masters.filter(({ id }) => id === machine))
  return holder === undefined ? oldestFirst(seated)[0] : seated.find(({ id }) => id === holder)
}

/** Writes a new generation next to the masters' current data. After an interrupted attempt, finds the one in place. */
export async function prepare(
  context: OperatorContext,
  left: Seats,
  lost: LostEtcd,
  { withSnapshot }: RebuildContext,
): Promise<Founders> {
  const { from } = lost.decision
  if (lost.decision.do === 'finish' && isOnVolume(from)) return foundersInPlace(lost, from.found.stamp)
  const source = preparingMaster(left, isOnVolume(from) ? from.machine : undefined)
  if (!source) throw new HoldfastError('no-machine-runs', `No master of ${left.cluster} is running`)
  if (isOnVolume(from)) return prepareFrom(context, left, lost, source, { folder: from.found.folder })
  if (!from.backup) throw new Error(`${from.where} has no agent`)
  const host = await left.cloud.host(source.id)
  const snapshot = `/var/lib/holdfast/${from.backup.id}.db`
  await withSnapshot(from.backup, (file) => host.upload(file, snapshot))
  try {
    return await prepareFrom(context, left, lost, source, { snapshot })
  } finally {
    await host.run(['rm', '-f', snapshot]).catch(() => {})
  }
}

function foundersInPlace({ copies }: LostEtcd, best: Stamp): Founders {
  const stamps = copies.filter(isOnVolume).flatMap(({ found }) => (found.current ? found.stamp : []))
  const [first = best, ...others] = stamps.filter(
    ({ clusterId, founders }) => clusterId === best.clusterId && founders,
  )
  return [first, ...others]
}

/**
 * Learners join one at a time, so all masters restore the snapshot instead. That only saves time: if one of them cannot,
 * the generation begins with the source alone.
 */
async function prepareFrom(
  { report }: OperatorContext,
  left: Seats,
  { etcd, genesis, decision }: LostEtcd,
  source: Machine,
  from: { folder: string } | { snapshot: string },
): Promise<Founders> {
  const formerGeneration = decision.from.generation
  const generation = decision.do === 'rebuild' ? decision.generation : formerGeneration
  const requestFor = (master: Machine) => {
    const { seat, members, epoch } = seatOf(left, master) as SeatRecord
    return { etcd, seat, record: members[etcd], epoch, uuid: genesis.uuid, generation, formerGeneration }
  }
  const others = await fellowFounders(left, source)
  if (others.length > 0) {
    const founders = [source, ...others].map((master) => requestFor(master).seat).sort()
    const shares = { address: source.address, id: randomUUID() }
    const tasks = [source, ...others].map((master) =>
      runTask(left.cloud, master, 'prepare-together', {
        ...requestFor(master),
        founders,
        ...(master === source ? { from, shares } : { from: shares }),
      }),
    )
    const failure = (await Promise.allSettled(tasks)).find((result) => result.status === 'rejected')
    const first = (await tasks[0]) as Stamp
    if (!failure) return [first, ...(await Promise.all(tasks.slice(1)))]
    warn(report, `The other masters will join etcd ${etcd} one at a time. ${messageOf(failure.reason)}`)
  }
  return [await runTask(left.cloud, source, 'prepare', { ...requestFor(source), from })]
}

export const seatOf = ({ seats }: Seats, { id }: Machine): SeatRecord | undefined =>
  seats.find(({ machine }) => machine === id)

/** The other masters that stay, and have the source's version and a recent agent. */
async function fellowFounders(left: Seats, source: Machine): Promise<Machine[]> {
  const canFound = async (master: Machine): Promise<boolean> => {
    const seat = seatOf(left, master)
    if (!seat || seat.leaving || master.userData?.kubernetesVersion !== source.userData?.kubernetesVersion)
      return false
    return handshakeWithAgent(left.cloud, master, 'prepare-together').then(
      () => true,
      () => false,
    )
  }
  const results = await Promise.all(left.masters.map(canFound))
  const able = left.masters.filter((_, at) => results[at])
  return able.includes(source) ? able.filter((master) => master !== source) : []
}
