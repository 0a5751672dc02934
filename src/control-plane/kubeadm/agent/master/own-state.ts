import { existsSync, readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import { command } from '../../../../agent/command.ts'
import { findCorruption } from '../../../../agent/etcd/corruption.ts'
import { rotatedKeys, stoppedFolder } from '../../../../base/constants.ts'
import { isErrno, succeeds } from '../../../../base/errors.ts'
import { runsAsRoot } from '../../../../base/system/process-owner.ts'
import { dataFolderIn, type Manifests, walDirIn } from '../../../../kube/kubeadm/static-pod.ts'
import * as paths from '../../host/paths.ts'
import { isActive, manifestPath, processOf, scanProcesses } from './static-pods.ts'

/** The local state that healing depends on. */

const namesIn = (folder: string): string[] => (existsSync(folder) ? readdirSync(folder) : [])

/** Any user can give a process that name, and a pod may manage other clusters. */
function runsKubeadm(): boolean {
  const namespaceOf = (pid: number): string => readlinkSync(`/proc/${pid}/ns/mnt`)
  const [first] = scanProcesses(
    (pid, read) =>
      read('comm') === 'kubeadm\n' &&
      runsAsRoot(read('status')) &&
      namespaceOf(pid) === namespaceOf(process.pid),
  )
  return first !== undefined
}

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

/** Why a member that is down can never start again. */
export async function whyDataLost(node: string, manifests: Manifests): Promise<string | undefined> {
  // With kubelet stopped, an administrator may be moving the data.
  if (walDirIn(manifests) || !(await isActive('kubelet'))) return undefined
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
