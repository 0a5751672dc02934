import { readFileSync } from 'node:fs'
import { realpath, stat } from 'node:fs/promises'
import { readIfThere, writeIfChanged } from '../../../../agent/files.ts'
import { HoldfastError, isErrno } from '../../../../base/errors.ts'
import type { ClusterMemory } from '../../../../core/healing/cluster.ts'
import { dataFolderIn, etcdSettingIn, type Manifests } from '../../../../kube/kubeadm/static-pod.ts'
import {
  type MemberMemory,
  memberMemoryFormat,
  mountPointOf,
  mountPointsIn,
  whyUnmounted,
} from '../../host/data-disk.ts'
import { memberFile } from '../../host/paths.ts'
import { requireMember } from './member.ts'
import { keptManifests, processOf } from './static-pods.ts'

/** Which disk holds this host's etcd data, and which cluster that data belongs to. */

export async function readMemory(): Promise<MemberMemory | undefined> {
  const text = await readIfThere(memberFile)
  return text === undefined ? undefined : memberMemoryFormat.tryParse(text, memberFile)
}

const readMounts = (): string => readFileSync('/proc/self/mounts', 'utf8')

/** Undefined on an I/O error, because the directory may be a symlink to the failing disk. */
async function presentMountPoint(dataFolder: string): Promise<string | undefined> {
  const folder = await realpath(dataFolder).catch((error: unknown) => isErrno(error, 'ENOENT') && dataFolder)
  return folder ? mountPointOf(folder, mountPointsIn(readMounts())) : undefined
}

/** A container keeps a disk that the host has unmounted. */
async function runsOnOtherDisk(manifests: Manifests): Promise<boolean> {
  const pid = processOf('etcd')
  if (pid === undefined) return false
  const inPod = `/proc/${pid}/root${etcdSettingIn(manifests, 'data-dir') ?? '/var/lib/etcd'}`
  const [used, seen] = await Promise.all(
    [inPod, dataFolderIn(manifests)].map((path) => stat(path).catch(() => undefined)),
  )
  return used?.ino !== seen?.ino || used?.dev !== seen?.dev
}

/**
 * Records nothing until the disk is known. @action keep-files
 * @param manifests only if their data directory is on the right disk now
 */
export async function remember(memory: ClusterMemory, manifests?: Manifests): Promise<void> {
  const recorded = (await readMemory())?.mountPoint
  const present = manifests && (await presentMountPoint(dataFolderIn(manifests)))
  const hasMoved = manifests && present && present !== recorded && !(await runsOnOtherDisk(manifests))
  // etcd may run on old data beneath the mount point of a disk that is late.
  const isDeclared = hasMoved && recorded && mountPointsIn(await readIfThere('/etc/fstab')).includes(recorded)
  const mountPoint = hasMoved && !(isDeclared && (await whyDiskUnmounted(manifests))) ? present : recorded
  if (mountPoint) await writeIfChanged(memberFile, memberMemoryFormat.write({ ...memory, mountPoint }))
}

/** An operator's command has decided which cluster this host belongs to, so it follows the one that it finds next. */
export const forgetCluster = (): Promise<void> => remember({ generation: 0 })

/** The operator has declared the data disk lost, so new data goes wherever its directory is now. */
export async function forgetDisk(): Promise<void> {
  const mountPoint = (await presentMountPoint((await requireMember()).dataFolder)) ?? '/'
  const memory = { generation: 0, ...(await readMemory()), mountPoint }
  await writeIfChanged(memberFile, memberMemoryFormat.write(memory))
}

export const whyDiskUnmounted = (manifests = keptManifests()): Promise<string | undefined> =>
  whyFolderUnmounted(dataFolderIn(manifests))

export const whyFolderUnmounted = async (dataFolder: string): Promise<string | undefined> =>
  whyUnmounted({
    dataFolder,
    memory: await readMemory(),
    fstab: await readIfThere('/etc/fstab'),
    mounts: readMounts(),
  })

/** Only /etc/fstab can name the disk of a separate log. */
export const whyLogUnmounted = async (walDir: string | undefined): Promise<string | undefined> =>
  walDir &&
  whyUnmounted({
    dataFolder: walDir,
    memory: undefined,
    fstab: await readIfThere('/etc/fstab'),
    mounts: readMounts(),
  })

/** Call it before writing etcd data. @throws HoldfastError `disk-not-mounted` */
export async function refuseUnmounted(dataFolder = dataFolderIn(keptManifests())): Promise<void> {
  const why = await whyFolderUnmounted(dataFolder)
  if (why) throw new HoldfastError('disk-not-mounted', why, { remedy: 'Mount it, then rerun the command.' })
}
