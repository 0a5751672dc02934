import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { realpath, stat } from 'node:fs/promises'
import { command } from '../../../../agent/command.ts'
import { findCorruption } from '../../../../agent/etcd/corruption.ts'
import { readIfThere, writeIfChanged } from '../../../../agent/files.ts'
import { rotatedKeys, stoppedFolder } from '../../../../base/constants.ts'
import { isErrno, succeeds } from '../../../../base/errors.ts'
import { type Format, jsonFormat } from '../../../../base/format.ts'
import { boolean, number, object, optional, string } from '../../../../base/shape.ts'
import type { ClusterMemory } from '../../../../core/healing/cluster.ts'
import { isWithin } from '../../../../kube/kubeadm/paths.ts'
import { dataFolderIn, flagIn, type Manifests } from '../../../../kube/kubeadm/static-pod.ts'
import * as paths from '../../host/paths.ts'
import { isActive, manifestPath, processOf } from './static-pods.ts'

/** The local state that healing depends on. */

const namesIn = (folder: string): string[] => (existsSync(folder) ? readdirSync(folder) : [])

const runsKubeadm = (): boolean =>
  readdirSync('/proc').some((pid) => {
    try {
      return /^\d+$/.test(pid) && readFileSync(`/proc/${pid}/comm`, 'utf8') === 'kubeadm\n'
    } catch (error) {
      // The process has just exited, or belongs to another user.
      if (isErrno(error, 'ENOENT', 'ESRCH', 'EACCES', 'EPERM')) return false
      throw error
    }
  })

/** Who holds the operator lock on this host. */
export async function lockHolder(): Promise<'drill' | 'operator' | undefined> {
  const file = paths.operatorLockFile
  if (!existsSync(file) || (await succeeds(command('flock', ['--shared', '--nonblock', file, 'true']))))
    return undefined
  return readFileSync(file, 'utf8').startsWith(paths.drillHolder) ? 'drill' : 'operator'
}

/** What an operator is doing on this host, or has not finished. A drill does not count, because it tests healing. */
export async function ownPause(): Promise<string | undefined> {
  if ((await lockHolder()) === 'operator') return 'an operator is changing the cluster'
  if (namesIn(stoppedFolder).length > 0) return 'a component is stopped on purpose'
  if (namesIn(paths.recoveryManifests).length > 0) return 'a recovery is unfinished'
  if (existsSync(paths.placeholderMark)) return 'a restore is unfinished'
  if (existsSync(paths.settingsJournal)) return 'settings are changing'
  if (rotatedKeys.map(paths.rotationFile).some(existsSync)) return 'a key rotation is unfinished'
  return runsKubeadm() ? 'kubeadm is running' : undefined
}

/** The time since PID 1 started. In a container, the kernel's uptime is longer. */
export function uptimeMs(): number {
  const startTicks = readFileSync('/proc/1/stat', 'utf8').replace(/.*\) /s, '').split(' ')[19]
  return Number.parseFloat(readFileSync('/proc/uptime', 'utf8')) * 1000 - Number(startTicks) * 10
}

/** What a host recorded while it was healthy. */
export interface MemberMemory extends ClusterMemory {
  /** The mount point of the file system that holds the etcd data. */
  mountPoint: string
}

export const memberMemoryFormat: Format<MemberMemory> = jsonFormat(
  object<MemberMemory>({
    generation: number,
    clusterId: optional(string),
    formerId: optional(string),
    isSpare: optional(boolean),
    mountPoint: string,
  }),
)

export async function readMemory(): Promise<MemberMemory | undefined> {
  const text = await readIfThere(paths.memberFile)
  return text === undefined ? undefined : memberMemoryFormat.tryParse(text, paths.memberFile)
}

/** mountinfo writes a space as \040. */
const mountPoints = (): string[] =>
  readFileSync('/proc/self/mountinfo', 'utf8')
    .split('\n')
    .flatMap((line) => line.split(' ')[4] ?? [])
    .map((path) =>
      path.replaceAll(/\\(\d{3})/g, (_, code: string) => String.fromCharCode(Number.parseInt(code, 8))),
    )

/** Undefined on an I/O error, because the directory may be a symlink to the failing disk. */
async function mountPointOf(manifests: Manifests): Promise<string | undefined> {
  const folder = await realpath(dataFolderIn(manifests)).catch(
    (error: unknown) => isErrno(error, 'ENOENT') && dataFolderIn(manifests),
  )
  if (!folder) return undefined
  const [mountPoint = '/'] = mountPoints()
    .filter((path) => isWithin(folder, path))
    .sort((one, other) => other.length - one.length)
  return mountPoint
}

/** Records nothing until the disk is known. @param manifests only if their data directory is on the right disk now */
export async function remember(memory: ClusterMemory, manifests?: Manifests): Promise<void> {
  const mountPoint = (manifests && (await mountPointOf(manifests))) ?? (await readMemory())?.mountPoint
  if (mountPoint) await writeIfChanged(paths.memberFile, memberMemoryFormat.write({ ...memory, mountPoint }))
}

/** An operator's command has decided which cluster this host belongs to, so it follows the one that it finds next. */
export const forgetCluster = (): Promise<void> => remember({ generation: 0 })

/** An unmounted disk is not data loss, and a new member must not fill the underlying file system. */
export const whyUnmounted = (memory: MemberMemory | undefined): string | undefined =>
  memory && !mountPoints().includes(memory.mountPoint)
    ? `${memory.mountPoint} is not mounted. If that is intended, remove ${paths.memberFile}`
    : undefined

/** Why a member that is down can never start again. */
export async function whyDataLost(node: string, manifests: Manifests): Promise<string | undefined> {
  // With kubelet stopped, an administrator may be moving the data.
  if (flagIn(manifests, 'etcd', 'wal-dir') || !(await isActive('kubelet'))) return undefined
  const log = `${dataFolderIn(manifests)}/member/wal`
  // After an I/O error, the WAL may still exist.
  if (
    await stat(log).then(
      () => false,
      (error: unknown) => isErrno(error, 'ENOENT'),
    )
  )
    return `${log} is missing`
  if (processOf('etcd') !== undefined) return undefined
  return (await findCorruption(node, manifestPath('etcd'))) && 'the etcd log reports corruption'
}
