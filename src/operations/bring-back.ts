import type { BackupSource } from '../backups/store.ts'
import type { Machine } from '../clouds/cloud.ts'
import { HoldfastError, messageOf } from '../common/errors.ts'
import { asStep } from '../common/events.ts'
import type { SecretsKey } from '../pki/secrets-keys.ts'
import type { Stamp } from '../quorum/records.ts'
import type { Recovery } from '../quorum/recovery.ts'
import type { EtcdName } from '../spec/types.ts'
import { changeRecord } from '../store/change-record.ts'
import { genesisFormat, seatFormat } from '../store/etcd-records.ts'
import { keys } from '../store/keys.ts'
import type { HeldLock } from '../store/lock.ts'
import { type Restored, rebuiltFormat } from '../store/marks.ts'
import { adoptSecretsKeys, type BackupAccess } from './backup-secrets.ts'
import { withPlainSnapshot } from './backup-snapshot.ts'
import { backupsOf } from './backup-store.ts'
import { readUnfinished } from './finish-restore.ts'
import { refuseLostLock } from './lock.ts'
import { runTask } from './machine-task.ts'
import type { Operation } from './operation.ts'
import { rebuildOwn } from './rebuild-own.ts'
import { checkRestorable, oldestFirst } from './restorable.ts'
import type { EtcdLeft, LeftCopy, WhatIsLeft } from './surviving-data.ts'

type Rebuilding = EtcdLeft & { decision: Extract<Recovery<LeftCopy>, { from: LeftCopy }> }

export const isLost = (left: EtcdLeft): left is Rebuilding =>
  left.decision.do === 'rebuild' || left.decision.do === 'finish'

export interface BringBackOptions {
  /** Where the backup is. Default: among the cluster's backups. */
  source?: BackupSource
  /** The private key for backups, if it is not in this home. */
  keyFile?: string | undefined
  /** No kubelet has registered yet. */
  hasNewMachines?: boolean
}

/**
 * Checks the backups that the decisions use. Changes nothing.
 * @returns the keys for Secrets that the cluster has to adopt
 */
export async function checkBackups(
  operation: Operation,
  { cluster, masters, etcds, own }: WhatIsLeft,
  { source, keyFile }: BringBackOptions,
): Promise<SecretsKey[]> {
  const lacking: SecretsKey[] = []
  // Existing hosts never replace their key, and their backups may still be on a master.
  for (const { decision } of own ? [] : etcds) {
    if (decision.do !== 'rebuild' || !('backup' in decision.from)) continue
    const access = { source: source ?? (await backupsOf(operation, cluster)), keyFile }
    lacking.push(...(await checkRestorable(operation, decision.from.backup, masters, access)))
  }
  return lacking
}

/** Carries out the decisions in `left`. `recover`, `etcd restore` and `restore` all come here, and then call `finishRestore`. */
export async function bringBack(
  operation: Operation,
  left: WhatIsLeft,
  lock: HeldLock,
  options: BringBackOptions = {},
): Promise<Restored> {
  const { cluster, own } = left
  const { keyFile } = options
  const source = options.source ?? (await backupsOf(operation, cluster))
  await adoptSecretsKeys(operation, cluster, await checkBackups(operation, left, { source, keyFile }))
  const main = left.etcds.filter(isLost).find(({ etcd }) => etcd === 'main')
  const isOwnData = !main || (main.decision.do === 'rebuild' && main.decision.from.kind === 'member')
  // A member may have the data of an interrupted restore.
  const isCurrent = isOwnData && (await readUnfinished(operation, cluster))?.isCurrent !== false
  const restored = { isCurrent, sizeBytes: largestBackupBytes(left) }
  if (left.etcds.some(isLost)) {
    await operation.store.put(keys.rebuilt(cluster), rebuiltFormat.write(restored))
    if (own) await rebuildOwn(operation, left, own, lock, keyFile)
    else await nextGeneration(operation, left, lock, { source, keyFile })
  }
  if (!isCurrent && !options.hasNewMachines) await registerNodes(operation, left)
  return restored
}

/** An estimate of the data's size. */
const largestBackupBytes = ({ etcds }: WhatIsLeft): number =>
  Math.max(
    0,
    ...etcds.flatMap(({ copies }) => copies.map((copy) => ('backup' in copy ? copy.backup.sizeBytes : 0))),
  )

/** kubelet only registers its node when it starts, and the data may not contain the node. Pods keep running. */
async function registerNodes({ report }: Operation, { cloud, cluster }: WhatIsLeft): Promise<void> {
  const { machines } = await cloud.observe(cluster)
  const restart = async ({ id }: Machine): Promise<void> => {
    try {
      await (await cloud.host(id)).run(['systemctl', 'try-restart', 'kubelet'])
    } catch (error) {
      report({ type: 'warning', message: `The kubelet of ${id} was not restarted: ${messageOf(error)}` })
    }
  }
  await Promise.all(machines.filter(({ state }) => state === 'running').map(restart))
}

/**
 * No agent runs until every reachable disk has the next generation or no data at all. Otherwise, members of the old
 * generation could find each other. The state store is updated last, and until then the agents change nothing.
 */
async function nextGeneration(
  operation: Operation,
  left: WhatIsLeft,
  lock: HeldLock,
  access: BackupAccess,
): Promise<void> {
  const { cluster, cloud, masters } = left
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
      stamps.push(await step(`prepare ${etcd.etcd}`, title, () => prepare(operation, left, etcd, access)))
    }
    await refuseLostLock(lock, cluster)
    await step('advance', 'Put the new data in place', async () => {
      // A slow upload may have outlasted the pause.
      await Promise.all(hosts.map((host) => host.run(pauseAgent)))
      const generations = Object.fromEntries(stamps.map(({ etcd, generation }) => [etcd, generation]))
      const seats = Object.fromEntries(stamps.map(({ etcd, seat }) => [etcd, seat]))
      const rebuilt = left.seats.filter(({ seat }) => stamps.some((stamp) => stamp.seat === seat))
      const isRebuilt = ({ id }: Machine): boolean => rebuilt.some(({ machine }) => machine === id)
      for (const some of [masters.filter((one) => !isRebuilt(one)), masters.filter(isRebuilt)])
        await Promise.all(some.map((one) => runTask(cloud, one, 'advance', { ...generations, seats })))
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

export async function resumeAgents({ cloud, masters }: WhatIsLeft): Promise<void> {
  await Promise.all(masters.map(async ({ id }) => (await cloud.host(id)).run(resumeAgent)))
}

/** Data on a machine is rebuilt there. A backup goes to the first of the oldest masters. */
async function prepare(
  operation: Operation,
  left: WhatIsLeft,
  { etcd, genesis, decision }: Rebuilding,
  access: BackupAccess,
): Promise<Stamp> {
  const { from } = decision
  if (decision.do === 'finish' && 'found' in from) return from.found.stamp
  const bySeat = [...left.seats].sort((one, other) => one.seat.localeCompare(other.seat))
  const seated = bySeat.flatMap(({ machine }) => left.masters.filter(({ id }) => id === machine))
  const master = 'machine' in from ? seated.find(({ id }) => id === from.machine) : oldestFirst(seated)[0]
  const seat = bySeat.find(({ machine }) => machine === master?.id)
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
  await withPlainSnapshot(operation, from.backup, access, (file) => host.upload(file, remote))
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
