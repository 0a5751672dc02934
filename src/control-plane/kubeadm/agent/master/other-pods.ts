import { existsSync, readdirSync } from 'node:fs'
import { rmdir } from 'node:fs/promises'
import { networkInterfaces } from 'node:os'
import { command } from '../../../../agent/command.ts'
import { until } from '../../../../base/until.ts'
import { masterManifests } from '../../../../core/plan/host-node.ts'
import { inKubernetes, isWithin } from '../../../../kube/kubeadm/paths.ts'
import { containersOf, parsePod } from '../../../../kube/kubeadm/static-pod.ts'
import { kubeVipImage, standbyFolder } from '../../host/kube-vip.ts'
import { manifestsFolder } from '../../host/paths.ts'
import { masterFiles } from '../../manifests/needed-files.ts'
import { textOf } from '../files.ts'
import { moveIfThere, scanProcesses, signalProcess, staticPodUid } from './static-pods.ts'

/** An administrator's static pods that depend on this host's control plane. */

const standby = inKubernetes(standbyFolder)
const graceful = { timeoutMs: 15_000, everyMs: 200 }

const manifestNames = (folder: string): string[] =>
  (existsSync(folder) ? readdirSync(folder, { withFileTypes: true }) : []).flatMap((entry) =>
    entry.isDirectory() || entry.name.startsWith('.') ? [] : entry.name,
  )

const runningKubeVip = (): string[] =>
  manifestNames(manifestsFolder).filter((name) =>
    kubeVipImage.test(textOf(`${manifestsFolder}/${name}`) ?? ''),
  )

/** Call this once the apiserver is ready, because in BGP mode kube-vip attracts traffic immediately. */
export async function startKubeVip(): Promise<void> {
  if (runningKubeVip().length > 0) return
  for (const name of manifestNames(standby))
    await moveIfThere(`${standby}/${name}`, `${manifestsFolder}/${name}`)
  await rmdir(standby).catch(() => {})
}

/** The text of the kube-vip manifests that this host would run as a master. */
export const standbyKubeVip = (): string =>
  manifestNames(standby)
    .map((name) => textOf(`${standby}/${name}`))
    .join('\n')

export const standbyImages = (): string[] =>
  manifestNames(standby).flatMap((name) =>
    containersOf(parsePod(textOf(`${standby}/${name}`) ?? '')).flatMap(({ image }) => image ?? []),
  )

/** Lets another master take the VIP at once. kube-vip can only release its lease while the local apiserver runs. */
export const releaseVip = (): Promise<void> =>
  terminate(staticPodProcesses().filter(({ program }) => program === 'kube-vip'))

/** Keeps the manifest. */
export async function stopKubeVip(): Promise<void> {
  for (const name of runningKubeVip()) await moveIfThere(`${manifestsFolder}/${name}`, `${standby}/${name}`)
  const manifests = standbyKubeVip()
  if (!manifests) return
  await releaseVip()
  // In BGP mode the VIP stays on the loopback interface, where it would cut this host off (kube-vip/kube-vip#1563).
  for (const [, address] of manifests.matchAll(/\b(?:vip_)?address\W+(?:value\W+)?([\d.]+)/g))
    if (networkInterfaces()['lo']?.some(({ cidr }) => cidr === `${address}/32`))
      await command('ip', ['address', 'delete', `${address}/32`, 'dev', 'lo'])
}

/** Such pods usually read a certificate once, and would keep using it until it expires. kubelet restarts them. */
export const restartCertificateUsers = (files = masterFiles): Promise<void> =>
  terminate(certificateUsers(staticPodProcesses(), files))

export interface PodProcess {
  pid: number
  podUid: string
  /** Linux truncates it to 15 characters. */
  program: string
  /** The text of /proc/PID/mountinfo. */
  mounts: string
}

/** The processes that mount a master's certificates or kubeconfigs, except in control plane pods. Pure. */
export function certificateUsers(processes: readonly PodProcess[], files = masterFiles): PodProcess[] {
  const components = processes.filter(({ program }) =>
    masterManifests.some((name) => name.slice(0, 15) === program),
  )
  // The source of a bind mount is relative to its file system, and has a suffix once the file has been replaced.
  const sourcesIn = (mounts: string): string[] =>
    [...mounts.matchAll(/^(?:\S+ ){3}\S*(\/etc\/kubernetes(?:\/\S+?)??)(?:\/\/deleted)? /gm)].map(
      ([, path = '']) => path,
    )
  return processes.filter(
    ({ podUid, mounts }) =>
      !components.some((component) => component.podUid === podUid) &&
      sourcesIn(mounts).some((path) => files.some((file) => isWithin(file, path))),
  )
}

const staticPodProcesses = (): PodProcess[] => [
  ...scanProcesses((pid, read) => {
    const podUid = staticPodUid({ cgroup: read('cgroup'), status: read('status') })
    return podUid !== undefined && { pid, podUid, program: read('comm').trim(), mounts: read('mountinfo') }
  }),
]

async function terminate(processes: readonly PodProcess[]): Promise<void> {
  const running = (): PodProcess[] => processes.filter(({ pid }) => existsSync(`/proc/${pid}`))
  for (const { pid } of running()) signalProcess(pid, 'SIGTERM')
  await until(() => running().length === 0, graceful)
  for (const { pid } of running()) signalProcess(pid, 'SIGKILL')
}
