import type { BackupStore } from '../backups/store.ts'
import type { Machine } from '../clouds/cloud.ts'
import { HoldfastError } from '../common/errors.ts'
import { asStep } from '../common/events.ts'
import type { Format } from '../common/format.ts'
import type { Stamp } from '../quorum/records.ts'
import type { Recovery } from '../quorum/recovery.ts'
import type { EtcdName } from '../spec/types.ts'
import { genesisFormat, seatFormat } from '../store/etcd-records.ts'
import { keys } from '../store/keys.ts'
import type { HeldLock } from '../store/lock.ts'
import { backupsOf } from './backup-store.ts'
import { openJournal } from './journal.ts'
import { refuseLostLock, withOperationLock } from './lock.ts'
import { runTask } from './machine-task.ts'
import type { Operation } from './operation.ts'
import { rebuildOwn, refuseRivals } from './rebuild-own.ts'
import { type EtcdLeft, findWhatIsLeft, type LeftCopy, type WhatIsLeft } from './surviving-data.ts'
import { validateCluster } from './validate.ts'

/** Enough time for every seat to join again, one after the other. */
export const wholeAgainMs = 10 * 60_000

/**
 * Brings back a cluster whose etcd lost its quorum, as the next generation, from the copy with the most data. It can
 * be killed at any moment and run again.
 * @param show is called before anything is changed.
 * @throws HoldfastError `quorum-exists`, `nothing-left`, `member-not-rebuilt`
 */
export async function recoverCluster(
  operation: Operation,
  cluster: string,
  options: {
    from: string | undefined
    gone?: readonly string[] | undefined
    show: (left: WhatIsLeft) => void
  },
): Promise<void> {
  await withOperationLock(operation, cluster, async (lock) => {
    const left = await findWhatIsLeft(operation, cluster, options.from, options.gone)
    options.show(left)
    // A restore that was killed early changed nothing, but left the agents paused.
    if (!left.etcds.some(isLost)) await resumeAgents(left)
    refuseIfNeedless(left, options.from)
    const journal = await openJournal(operation.store, cluster, 'recover')
    try {
      await bringBack(operation, left, lock)
      await journal.end()
    } catch (error) {
      await journal.end(error).catch(() => {})
      throw error
    }
  })
  await validateCluster(operation, cluster, { waitMs: wholeAgainMs, mustPass: true })
}

/** @throws HoldfastError if there is nothing to recover, or nothing to recover from. */
export function refuseIfNeedless(left: WhatIsLeft, from?: string): void {
  const { cluster, etcds } = left
  if (from !== undefined && !etcds.some(({ copies }) => copies.some(({ where }) => where === from))) {
    throw new HoldfastError('copy-not-found', `Nothing of ${cluster} is left in ${from}`, {
      remedy: `\`holdfast recover ${cluster}\` lists what is left.`,
      exitCode: 2,
    })
  }
  const reasons = etcds.map(({ decision }) => decision.reason).join('; ')
  if (etcds.some(({ decision }) => decision.do === 'stop')) {
    throw new HoldfastError('nothing-left', `${cluster} cannot be recovered: ${reasons}`, {
      remedy:
        'Attach a volume of one of its masters again, or restore a backup with `holdfast etcd restore`.',
    })
  }
  refuseRivals(left)
  if (etcds.some(({ decision }) => decision.do === 'rebuild' || decision.do === 'finish')) return
  throw new HoldfastError('quorum-exists', `${cluster} needs no recovery: ${reasons}`, {
    remedy: `\`holdfast validate cluster ${cluster}\` shows what is missing.`,
    exitCode: 2,
  })
}

type Rebuilding = EtcdLeft & { decision: Extract<Recovery<LeftCopy>, { from: LeftCopy }> }

const isLost = (left: EtcdLeft): left is Rebuilding =>
  left.decision.do === 'rebuild' || left.decision.do === 'finish'

/**
 * No agent runs until every reachable disk has the next generation or no data at all. Otherwise, members of the old
 * generation could find each other. The state store is updated last, and until then the agents change nothing.
 * @param withSnapshot finds a backup's snapshot, by default among the cluster's backups
 */
export async function bringBack(
  operation: Operation,
  left: WhatIsLeft,
  lock: HeldLock,
  withSnapshot?: BackupStore['withSnapshot'],
): Promise<void> {
  const { cluster, cloud, masters } = left
  if (left.own) return rebuildOwn(operation, left, left.own, lock)
  const use = withSnapshot ?? (await backupsOf(operation, cluster)).withSnapshot
  const hosts = await Promise.all(masters.map(({ id }) => cloud.host(id)))
  const step = <T>(id: string, title: string, action: () => Promise<T>): Promise<T> =>
    asStep(operation.report, id, title, action)
  await refuseLostLock(lock, cluster)
  await step('pause', 'Pause the masters’ agents', () =>
    Promise.all(hosts.map((host) => host.run(pauseAgent))),
  )
  try {
    const stamps: Stamp[] = []
    for (const etcd of left.etcds.filter(isLost)) {
      const { from } = etcd.decision
      const title = `Prepare etcd ${etcd.etcd} from ${from.where}`
      stamps.push(await step(`prepare ${etcd.etcd}`, title, () => prepare(left, etcd, use)))
    }
    await refuseLostLock(lock, cluster)
    await step('advance', 'Put the new data in place', async () => {
      const generations = Object.fromEntries(stamps.map(({ etcd, generation }) => [etcd, generation]))
      const rebuilt = left.seats.filter(({ seat }) => stamps.some((stamp) => stamp.seat === seat))
      const isRebuilt = ({ id }: Machine): boolean => rebuilt.some(({ machine }) => machine === id)
      for (const some of [masters.filter((one) => !isRebuilt(one)), masters.filter(isRebuilt)])
        await Promise.all(some.map((one) => runTask(cloud, one, 'advance', generations)))
    })
    for (const stamp of stamps) await recordGeneration(operation, cluster, stamp)
  } finally {
    await step('resume', 'Start the agents again', () => resumeAgents(left))
  }
}

/** If this command is killed, this unit starts the agents again. */
const later = 'holdfast-agent-later'
const pauseAgent = [
  'sh',
  '-c',
  `systemctl stop ${later}.timer 2>/dev/null; systemd-run --quiet --collect --unit=${later} --on-active=30m systemctl start holdfast-agent && systemctl stop holdfast-agent`,
] as const
const resumeAgent = ['sh', '-c', `systemctl stop ${later}.timer; systemctl start holdfast-agent`] as const

async function resumeAgents({ cloud, masters }: WhatIsLeft): Promise<void> {
  await Promise.all(masters.map(async ({ id }) => (await cloud.host(id)).run(resumeAgent)))
}

/** Data on a machine is rebuilt there. A backup goes to the first master. */
async function prepare(
  left: WhatIsLeft,
  { etcd, genesis, decision }: Rebuilding,
  withSnapshot: BackupStore['withSnapshot'],
): Promise<Stamp> {
  const { from } = decision
  if (decision.do === 'finish' && 'found' in from) return from.found.stamp
  const bySeat = [...left.seats].sort((one, other) => one.seat.localeCompare(other.seat))
  const seat = bySeat.find(({ machine }) =>
    'machine' in from ? machine === from.machine : left.masters.some(({ id }) => id === machine),
  )
  const master = left.masters.find(({ id }) => id === seat?.machine)
  if (!seat || !master) throw new HoldfastError('no-machine-runs', `No master of ${left.cluster} is running`)
  const host = await left.cloud.host(seat.machine)
  const question = {
    etcd,
    seat: seat.seat,
    record: seat.members[etcd],
    epoch: seat.epoch,
    uuid: genesis.uuid,
    generation: decision.do === 'rebuild' ? decision.generation : from.generation,
    formerGeneration: from.generation,
  }
  if ('found' in from)
    return runTask(left.cloud, master, 'prepare', { ...question, from: { folder: from.found.folder } })
  if (!('backup' in from)) throw new Error(`${from.where} has no agent`)
  const remote = `/var/lib/holdfast/${from.backup.id}.db`
  await withSnapshot(from.backup, (file) => host.upload(file, remote))
  try {
    return await runTask(left.cloud, master, 'prepare', { ...question, from: { snapshot: remote } })
  } finally {
    await host.run(['rm', '-f', remote]).catch(() => {})
  }
}

/**
 * The seat comes first. As long as the genesis has the old generation, the seat's agent takes the store for a
 * rolled-back one and still runs the member.
 */
async function recordGeneration({ store }: Operation, cluster: string, stamp: Stamp): Promise<void> {
  const { etcd, seat, volumeId, epoch, memberId, uuid, generation, attempt } = stamp
  await change(store, keys.seat(cluster, seat), seatFormat, (record) => ({
    ...record,
    members: { ...record.members, [etcd]: { state: 'voter', memberId, volumeId, epoch } },
  }))
  await change(store, keys.genesis(cluster, etcd as EtcdName), genesisFormat, () => ({
    uuid,
    generation,
    attempt,
    phase: 'formed' as const,
    founders: [seat],
  }))
}

/** Changes a record that exists. */
export async function change<T>(
  store: Operation['store'],
  key: string,
  format: Format<T>,
  next: (value: T) => NoInfer<T>,
): Promise<void> {
  const stored = await store.get(key)
  if (!stored) throw new HoldfastError('store-corrupt', `The state store has no ${key}`)
  await store.put(key, format.write(next(format.parse(stored.value, key))), { ifRevision: stored.revision })
}
