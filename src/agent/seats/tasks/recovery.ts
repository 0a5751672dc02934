import { rename, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { HoldfastError } from '../../../base/errors.ts'
import { freeBytes } from '../../../base/system/files.ts'
import { hostLockFile, withHostLock } from '../../../base/system/host-lock.ts'
import { timeLimitMs } from '../../../base/time-limit.ts'
import { until } from '../../../base/until.ts'
import { controllers } from '../../../core/quorum/components.ts'
import {
  etcdToken,
  type MemberRecord,
  revisionsPerGeneration,
  type Stamp,
} from '../../../core/quorum/records.ts'
import { clusterId, memberId } from '../../../kube/etcd/ids.ts'
import { peerUrl } from '../../../kube/etcd/member-flags.ts'
import { type LogEnd, readLogEnd } from '../../../kube/etcd/wal.ts'
import { ETCD_NAMES, type EtcdName } from '../../../spec/types.ts'
import { stampFormat } from '../../../state/store/etcd-records.ts'
import { command } from '../../command.ts'
import { folders } from '../../context.ts'
import { etcdFiles, readEtcdClientPki } from '../../etcd/client-pki.ts'
import { snapshotOf } from '../../etcd/standalone.ts'
import { readIfThere, writeDurably } from '../../files.ts'
import type { InstanceProvider } from '../../instance-provider.ts'
import { endStaticPod } from '../../static-pod.ts'
import { maxTaskMs } from '../../tasks/protocol.ts'
import { stopEtcd } from '../etcd/process.ts'
import {
  asideFolders,
  dataDir,
  isMounted,
  mountPoint,
  mountVolume,
  observeDisk,
  setAside,
  stampDisk,
  stampFile,
} from '../etcd/volumes.ts'
import { fetchSnapshot, type SharedSnapshot, shareSnapshot } from './share-snapshot.ts'

const mountWithinMs = 2 * 60_000
const mountEveryMs = 1_000

/** A copy of a member's data on a disk of this machine. */
export interface FoundCopy {
  etcd: EtcdName
  /** The member's data directory. */
  folder: string
  /** False if the data was moved aside. */
  current: boolean
  stamp: Stamp
  log: LogEnd
}

/** All etcd data on this machine's volumes, including that of running members, once it has stopped changing. */
export const findCopies = (): Promise<FoundCopy[]> => exclusively(listCopies)

async function listCopies(): Promise<FoundCopy[]> {
  const found: FoundCopy[] = []
  for (const etcd of ETCD_NAMES) {
    const mount = mountPoint(etcd)
    if (!(await isMounted(mount))) continue
    for (const place of [mount, ...(await asideFolders(etcd))]) {
      const stamp = await stampIn(etcd, place)
      if (!stamp) continue
      const folder = dataDir(etcd, stamp, place)
      const log = await readLogEnd(folder)
      if (log) found.push({ etcd, folder, current: place === mount, stamp, log })
    }
  }
  return found
}

async function stampIn(etcd: EtcdName, folder: string): Promise<Stamp | undefined> {
  const file = stampFile(etcd, folder)
  const text = await readIfThere(file)
  return text === undefined ? undefined : stampFormat.parse(text, file)
}

interface PrepareRequest {
  etcd: EtcdName
  seat: string
  /** Identifies the seat's volume, which is mounted if necessary. */
  record: MemberRecord
  /** The epoch of the seat claim. */
  epoch: number
  uuid: string
  generation: number
  /** A member's data or a snapshot on this machine, or a snapshot that another master shares. */
  from: { folder: string } | { snapshot: string } | SharedSnapshot
  /** The generation of the data in `from`. */
  formerGeneration: number
  /** The seats that restore the same snapshot. Default: only this one. */
  founders?: string[]
  /** How the other founders get it from this machine. */
  shares?: SharedSnapshot
}

/**
 * Prepares this seat's member of a new generation, next to the volume's current data. Nothing uses it before `advance`.
 * @throws HoldfastError `member-not-rebuilt`
 */
export function prepareGeneration(cloud: InstanceProvider, request: PrepareRequest): Promise<Stamp> {
  const { shares, founders = [request.seat] } = request
  const own = join(folders.state, 'survivor.db')
  return exclusively(async () => {
    const snapshot = provideSnapshot(request, own)
    const sharing =
      shares && memberPki().then((pki) => shareSnapshot(shares, pki, founders.length - 1, snapshot))
    const draft = writeDraft(cloud, request, snapshot)
    // If sharing fails, the other masters report it.
    await Promise.allSettled([snapshot, sharing, draft])
    await rm(own, { force: true })
    return draft
  })
}

async function provideSnapshot({ etcd, from }: PrepareRequest, file: string): Promise<string> {
  if ('snapshot' in from) return from.snapshot
  if ('folder' in from) {
    await stopEtcd(etcd, { kill: true })
    await snapshotOf(from.folder, file)
  } else await fetchSnapshot(from, await memberPki(), file)
  return file
}

const memberPki = (): ReturnType<typeof readEtcdClientPki> =>
  readEtcdClientPki({
    ca: etcdFiles.ca,
    clientCert: join(folders.etcdPki, 'peer.crt'),
    clientKey: join(folders.etcdPki, 'peer.key'),
  })

async function writeDraft(
  cloud: InstanceProvider,
  request: PrepareRequest,
  ready: Promise<string>,
): Promise<Stamp> {
  const { etcd, seat, uuid, generation, epoch, founders = [seat] } = request
  const identity = await cloud.identify()
  const volumeId = await untilMounted({ identity, provider: cloud }, request)
  await refuseUnplannedData(request, volumeId)
  const urlOf = (one: string): string => peerUrl(identity.cluster, etcd, one)
  const token = etcdToken({ uuid, generation, attempt: 1 })
  const idOf = (one: string): string => memberId([urlOf(one)], token)
  // A cluster that is recreated from a backup may count generations from the beginning.
  const generationsAhead = Math.max(1, generation - request.formerGeneration)
  const draft = draftFolder(etcd)
  await rm(draft, { recursive: true, force: true })
  try {
    const snapshot = await ready
    const args = [
      `--name=${seat}`,
      `--initial-cluster=${founders.map((one) => `${one}=${urlOf(one)}`).join()}`,
      `--initial-advertise-peer-urls=${urlOf(seat)}`,
      `--initial-cluster-token=${token}`,
      `--data-dir=${join(draft, 'data')}`,
      // Clients that watched the old data must read everything again.
      `--bump-revision=${generationsAhead * revisionsPerGeneration}`,
      '--mark-compacted',
    ]
    const { size } = await stat(snapshot)
    const space = { freeBytes: await freeBytes(mountPoint(etcd)), older: await asideFolders(etcd) }
    refuseFullVolume(etcd, identity.machineId, space, size)
    const timeoutMs = timeLimitMs(size)
    await command('etcdutl', ['snapshot', 'restore', snapshot, ...args], { timeoutMs })
    await command('sync', ['--file-system', draft], { timeoutMs })
  } catch (error) {
    // The current member may still run on this volume.
    await rm(draft, { recursive: true, force: true })
    throw error
  }
  const ids = { memberId: idOf(seat), clusterId: clusterId(founders.map(idOf)) }
  const stamp: Stamp = {
    uuid,
    etcd,
    seat,
    volumeId,
    epoch,
    generation,
    attempt: 1,
    ...ids,
    formed: true,
    founders,
  }
  // Written last, so that an interrupted preparation has none.
  await writeDurably(stampFile(etcd, draft), stampFormat.write(stamp))
  return stamp
}

/**
 * The volume may not have been mounted when the copies were ranked. A member of an earlier attempt would have the same
 * IDs as the new one, and other data.
 */
async function refuseUnplannedData(
  { etcd, generation, from }: PrepareRequest,
  volumeId: string,
): Promise<void> {
  const disk = await observeDisk(etcd, volumeId)
  const refuse = (why: string): never => {
    throw new HoldfastError('member-not-rebuilt', why, { remedy: 'Run the command again.' })
  }
  if (disk.kind === 'stamped' && disk.stamp.generation >= generation)
    refuse(`Volume ${volumeId} already has generation ${disk.stamp.generation} of etcd ${etcd}`)
  if (disk.kind === 'not-proven' && 'address' in from) refuse(disk.reason)
}

/** Two WAL segments for the new member. */
const logBytes = 2 * 64e6

export interface VolumeSpace {
  freeBytes: number
  /** The directories with data that was moved aside. */
  older: readonly string[]
}

/**
 * Commands apply this rule too, before they change anything. Pure.
 * @throws HoldfastError `member-not-rebuilt` if the volume has too little space to restore a snapshot of this size
 */
export function refuseFullVolume(
  etcd: EtcdName,
  machine: string,
  { freeBytes, older }: VolumeSpace,
  sizeBytes: number,
): void {
  const lackingMb = Math.ceil((sizeBytes + logBytes - freeBytes) / 1e6)
  if (lackingMb <= 0) return
  throw new HoldfastError(
    'member-not-rebuilt',
    `The etcd ${etcd} volume on ${machine} needs ${lackingMb} MB more for the new data`,
    {
      remedy:
        older.length > 0
          ? `On every master, delete old data that you no longer need. This one has ${older.join(', ')}.`
          : 'Run `holdfast etcd defrag`, or use a smaller backup.',
    },
  )
}

/** A new volume may take seconds to appear in the cloud, or still be attached to the previous machine. */
async function untilMounted(
  context: Parameters<typeof mountVolume>[0],
  { seat, etcd, record }: PrepareRequest,
): Promise<string> {
  const mounted = await until(
    async (isLast) => {
      const now = await mountVolume(context, seat, etcd, record, true)
      if ('volumeId' in now) return now.volumeId
      if (isLast) throw new HoldfastError('member-not-rebuilt', now.waiting)
      return undefined
    },
    { timeoutMs: mountWithinMs, everyMs: mountEveryMs },
  )
  return mounted as string
}

/** The new generation of each etcd cluster. */
interface AdvanceRequest extends Partial<Record<EtcdName, number>> {
  /** A seat that prepared it in this attempt. An earlier one may have left a draft with the same number elsewhere. */
  seats?: Partial<Record<EtcdName, string>>
  /** Only moves the old data aside. */
  keepsDrafts?: boolean
}

/**
 * Stops this machine's members of earlier generations and moves their data aside, so that no agent can start them
 * again, even with a stale state store. On a machine that prepared the new generation, its data is moved into place.
 */
export async function advance(
  _cloud: InstanceProvider,
  { seats, keepsDrafts, ...generations }: AdvanceRequest,
): Promise<void> {
  await exclusively(async () => {
    // They would keep using their caches of the old data. The agent starts them after the apiserver.
    if (generations.main !== undefined)
      await Promise.all(controllers.map((pod) => endStaticPod(pod, { kill: true })))
    for (const etcd of ETCD_NAMES) {
      const generation = generations[etcd]
      if (generation === undefined || !(await isMounted(mountPoint(etcd)))) continue
      const disk = await observeDisk(etcd, `of etcd ${etcd}`)
      if (disk.kind === 'stamped' && disk.stamp.generation < generation) {
        await stopEtcd(etcd, { kill: true })
        await setAside(etcd, disk.stamp)
      }
      if (keepsDrafts) continue
      const draft = draftFolder(etcd)
      const prepared = await stampIn(etcd, draft)
      if (prepared?.generation === generation && prepared.seat === (seats?.[etcd] ?? prepared.seat)) {
        await rename(join(draft, 'data'), dataDir(etcd, prepared))
        await stampDisk(etcd, prepared)
      }
      await rm(draft, { recursive: true, force: true })
    }
  })
}

/** Named so that `observeDisk` does not mistake it for member data. */
export const draftFolder = (etcd: EtcdName): string => join(mountPoint(etcd), '.generation.new')

/** A task runs to completion even if its command was killed. */
const exclusively = <T>(action: () => Promise<T>): Promise<T> =>
  withHostLock(hostLockFile('recovery'), { timeoutMs: maxTaskMs }, action)
