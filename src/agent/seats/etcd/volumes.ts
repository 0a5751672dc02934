import { mkdir, readdir, rename, stat, utimes } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { HoldfastError, ignoreErrno, messageOf } from '../../../base/errors.ts'
import { freeBytes, syncPath } from '../../../base/system/files.ts'
import type { Volume } from '../../../core/inventory.ts'
import type { Disk } from '../../../core/quorum/member.ts'
import type { MemberRecord, Stamp } from '../../../core/quorum/records.ts'
import type { EtcdName } from '../../../spec/types.ts'
import { stampFormat } from '../../../state/store/etcd-records.ts'
import { command } from '../../command.ts'
import { type AgentContext, folders } from '../../context.ts'
import { readIfThere, writeIfChanged } from '../../files.ts'
import type { SeatVolume } from '../../instance-provider.ts'
import { confirmIntervalMs } from '../../proven-machines.ts'
import { beginFormatting, blockDevice, endFormatting, format, hasFileSystem } from './volume-format.ts'

export const mountPoint = (etcd: EtcdName): string => join(folders.volumes, etcd)
export const stampFile = (etcd: EtcdName, mount = mountPoint(etcd)): string => join(mount, 'holdfast.json')
const aside = 'set-aside-'
/** Which volume is mounted. Like the mount itself, this file is gone after a reboot. */
const mountedIdFile = (etcd: EtcdName): string => `/run/holdfast-volume-${etcd}`

/** `MOUNT/CLUSTERID-MEMBERID`, so that data of two memberships never gets mixed up. */
export const dataDir = (
  etcd: EtcdName,
  stamp: Pick<Stamp, 'clusterId' | 'memberId'>,
  mount = mountPoint(etcd),
): string => join(mount, `${stamp.clusterId}-${stamp.memberId}`)

/**
 * Attaches and mounts the seat's volume for one etcd cluster. `mayReplace`: the member can do without the data on its
 * recorded volume. Returns the volume's ID once the mount is verified, or why it has to wait.
 * @action join-etcd
 */
export async function mountVolume(
  context: Pick<AgentContext, 'identity' | 'provider'>,
  seat: string,
  etcd: EtcdName,
  record: MemberRecord,
  mayReplace: boolean,
): Promise<{ volumeId: string } | { waiting: string }> {
  const mounted = (await isMounted(mountPoint(etcd))) && (await readIfThere(mountedIdFile(etcd)))
  if (mounted) return { volumeId: mounted }
  try {
    const volume = await chooseVolume(context, seat, etcd, record, mayReplace)
    const device = await blockDevice((await context.provider.attach(volume.id)).device)
    // A volume that had data and now looks blank may still be valuable, unless all of it is zero.
    const proof = record.volumeId === volume.id ? 'all-zero' : volume.startsWithNoise ? 'none' : 'starts-zero'
    if (!(await hasFileSystem(device, proof))) {
      await beginFormatting(device, volume.id, proof)
      await format(device)
    }
    await endFormatting(device, volume.id)
    await mkdir(mountPoint(etcd), { recursive: true, mode: 0o700 })
    await writeIfChanged(mountedIdFile(etcd), volume.id)
    await command('mount', ['-t', 'ext4', '-o', 'noatime', device.path, mountPoint(etcd)])
    return { volumeId: volume.id }
  } catch (error) {
    return { waiting: `volume for etcd ${etcd}: ${messageOf(error)}` }
  }
}

/**
 * Chooses the recorded volume, otherwise the seat's only one in this zone, otherwise a new one. The cloud's list can be
 * incomplete, and with another volume the seat would never use its data again. So it waits for the recorded volume,
 * unless `mayReplace` is set and a second listing omits it too. It stays in the record until another volume holds
 * the member. If it is back at the next boot, it is used again.
 */
export async function chooseVolume(
  { identity, provider }: Pick<AgentContext, 'identity' | 'provider'>,
  seat: string,
  etcd: EtcdName,
  record: MemberRecord,
  mayReplace: boolean,
): Promise<SeatVolume> {
  const list = async () =>
    (await provider.volumes(seat, record.volumeId)).filter((volume) => volume.etcd === etcd)
  const isRecorded = ({ id }: Volume): boolean => id === record.volumeId
  let all = await list()
  if (record.volumeId !== undefined && !all.some(isRecorded)) {
    if (!mayReplace) {
      throw new HoldfastError(
        'volume-missing',
        `the cloud does not list ${record.volumeId}, which holds the data of seat ${seat}: waiting until it does, ` +
          `or until the other etcd ${etcd} members have quorum and can populate a new volume`,
      )
    }
    await sleep(confirmIntervalMs)
    all = await list()
  }
  const recorded = all.find(isRecorded)
  if (recorded) return recorded
  const here = all.filter((volume) => volume.zone === identity.zone)
  if (here.length > 1) {
    throw new HoldfastError(
      'volume-ambiguous',
      `seat ${seat} has ${here.length} volumes for etcd ${etcd} (${here.map(({ id }) => id).join(', ')}) and no record of which one to use`,
      { remedy: 'Delete or relabel the ones you do not need.' },
    )
  }
  return here[0] ?? provider.createVolume(seat, etcd)
}

export async function isMounted(path: string): Promise<boolean> {
  const mounts = (await readIfThere('/proc/self/mounts')) ?? ''
  return mounts.split('\n').some((entry) => entry.split(' ')[1] === path)
}

/** What is on a mounted, verified volume. */
export async function observeDisk(etcd: EtcdName, volumeId: string, mount = mountPoint(etcd)): Promise<Disk> {
  const text = await readIfThere(stampFile(etcd, mount))
  if (text === undefined) {
    const foreignFiles = (await readdir(mount)).filter((name) => !isOurs(name))
    if (foreignFiles.length > 0) {
      return {
        kind: 'not-proven',
        reason: `volume ${volumeId} has no stamp but contains ${foreignFiles.slice(0, 3).join(', ')}`,
      }
    }
    return { kind: 'empty', volumeId }
  }
  const stamp = stampFormat.parse(text, `${stampFile(etcd, mount)} on volume ${volumeId}`)
  const member = join(dataDir(etcd, stamp, mount), 'member')
  const walFiles = await filesIn(join(member, 'wal'))
  const data = walFiles.some((name) => name.endsWith('.wal')) ? 'present' : 'none'
  const noRoom = await whyNoSpace(mount, join(member, 'snap', 'db'))
  return { kind: 'stamped', volumeId, stamp, data, ...(noRoom ? { noRoom } : {}) }
}

/** A new copy is about as large as this one. If no old data was moved aside, nothing can be freed, so just try. */
async function whyNoSpace(mount: string, database: string): Promise<string | undefined> {
  const before = (await readdir(mount)).filter((name) => name.startsWith(aside)).sort()
  if (before.length === 0) return undefined
  const free = await freeBytes(mount)
  const { size } = await stat(database).catch(() => ({ size: 0 }))
  if (free >= size) return undefined
  const gib = (bytes: number) => `${(bytes / 1024 ** 3).toFixed(1)} GiB`
  return (
    `${gib(free)} is free and a new copy needs ${gib(size)}: remove old data that you ` +
    `no longer need (${before.join(', ')} in ${mount} on this machine)`
  )
}

/** Any error other than a missing directory means that the disk cannot be read, not that it is empty. */
async function filesIn(folder: string): Promise<string[]> {
  return (await readdir(folder).catch(ignoreErrno('ENOENT'))) ?? []
}

/** Files that may exist without a stamp. Names that begin with a dot are unfinished files. */
const isOurs = (name: string): boolean =>
  name === 'lost+found' || name.startsWith(aside) || /^\..*\.new$/.test(name)

/** Durably writes the stamp that identifies the data, then creates the data directory. Call before etcd starts. */
export async function stampDisk(etcd: EtcdName, stamp: Stamp, mount = mountPoint(etcd)): Promise<void> {
  const file = stampFile(etcd, mount)
  const now = new Date()
  // A full disk does not accept new files. Logs older than the stamp belong to an earlier start (corruption.ts).
  if (!(await writeIfChanged(file, `${stampFormat.write(stamp, 2)}\n`))) await utimes(file, now, now)
  await mkdir(dataDir(etcd, stamp, mount), { recursive: true, mode: 0o700 })
  await syncPath(mount)
}

/** Directories on this volume with data that was moved aside. */
export async function asideFolders(etcd: EtcdName): Promise<string[]> {
  const names = (await readdir(mountPoint(etcd))).filter((name) => name.startsWith(aside))
  return names.sort().map((name) => join(mountPoint(etcd), name))
}

/**
 * Moves data that no longer belongs to this member to its own directory, and deletes nothing. The stamp moves last, so
 * that a disk never contains unidentified data.
 */
export async function setAside(etcd: EtcdName, stamp: Stamp, mount = mountPoint(etcd)): Promise<string> {
  const target = join(mount, `${aside}${stamp.memberId}-${Date.now()}`)
  await mkdir(target, { mode: 0o700 })
  const names = (await readdir(mount)).filter((name) => !isOurs(name))
  const last = 'holdfast.json'
  for (const name of [...names.filter((one) => one !== last), ...names.filter((one) => one === last)]) {
    await rename(join(mount, name), join(target, name))
  }
  await syncPath(mount)
  return target
}
