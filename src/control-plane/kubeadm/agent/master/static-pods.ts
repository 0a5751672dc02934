import { existsSync, readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { rename, rm } from 'node:fs/promises'
import { basename, dirname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { command } from '../../../../agent/command.ts'
import { writeDurably } from '../../../../agent/files.ts'
import { ports } from '../../../../base/constants.ts'
import { isErrno, tryCall } from '../../../../base/errors.ts'
import { makeFolder } from '../../../../base/system/files.ts'
import { isStartedByRoot, type ProcessOrigin } from '../../../../base/system/process-owner.ts'
import { until } from '../../../../base/until.ts'
import { masterManifests } from '../../../../core/plan/host-node.ts'
import {
  apiPortIn,
  type Component,
  hostIn,
  type Manifests,
  ownApiserverUrl,
} from '../../../../kube/kubeadm/static-pod.ts'
import { manifestPlaces, manifestsFolder, manifestsIn, spareManifests } from '../../host/paths.ts'

export const manifestPath = (component: string, folder = manifestsFolder): string =>
  `${folder}/${component}.yaml`

/** This host's control plane manifests, whether or not the pods are running. */
export function ownManifests(): Manifests {
  const paths = masterManifests.flatMap(manifestPlaces).filter((path) => existsSync(path))
  return manifestsIn(new Map(paths.map((path) => [path, readFileSync(path, 'utf8')])))
}

/** The manifests that this host would run as a master. Undefined unless it is a spare, or is becoming a master. */
export function readSpareManifests(): Required<Manifests> | undefined {
  if (!masterManifests.every((name) => existsSync(manifestPath(name, spareManifests)))) return undefined
  const entries = masterManifests.map((name) => [
    name,
    readFileSync(manifestPath(name, spareManifests), 'utf8'),
  ])
  return Object.fromEntries(entries) as Required<Manifests>
}

/** The control plane that this host has, or would have as a master. */
export const keptManifests = (): Manifests => ({ ...readSpareManifests(), ...ownManifests() })

/** The temporary file begins with a dot, so kubelet ignores it. */
export const writeManifest = (component: Component, text: string): Promise<void> =>
  writeDurably(manifestPath(component), text)

export async function moveIfThere(from: string, to: string): Promise<void> {
  if (!existsSync(from)) return
  makeFolder(dirname(to))
  await rename(from, to)
}

/**
 * The static pod that a process belongs to, if any. Only static pods have a UID without dashes in their cgroup name. A
 * local user can fake that, and the agent runs the etcd binaries as root, so root must have started the process. Pure.
 */
export const staticPodUid = (origin: ProcessOrigin): string | undefined =>
  isStartedByRoot(origin) ? /pod([0-9a-f]{16,})/.exec(origin.cgroup)?.[1] : undefined

/** Whether a process is a control plane component. User pods may run binaries with the same name. Pure. */
export function isComponent(
  component: Component,
  { words, ...origin }: ProcessOrigin & { words: readonly string[] },
): boolean {
  const hasPort = component !== 'etcd' || words.some((word) => word.includes(`:${ports.etcd.main.client}`))
  return basename(words[0] ?? '') === component && hasPort && staticPodUid(origin) !== undefined
}

/** Yields what `select` finds for each process. `read` returns a file in its /proc directory. */
export function* scanProcesses<T>(
  select: (pid: number, read: (name: string) => string) => T | false,
): Generator<T> {
  for (const pid of readdirSync('/proc').filter((name) => /^\d+$/.test(name))) {
    try {
      const found = select(Number(pid), (name) => readFileSync(`/proc/${pid}/${name}`, 'utf8'))
      if (found !== false) yield found
    } catch (error) {
      // The process has just exited, is a zombie, or belongs to another user.
      if (!isErrno(error, 'ENOENT', 'ESRCH', 'ENODEV', 'EINVAL', 'EACCES', 'EPERM')) throw error
    }
  }
}

export function processOf(component: Component): number | undefined {
  const hostNetwork = readlinkSync('/proc/self/ns/net')
  const [first] = scanProcesses((pid, read) => {
    const words = read('cmdline').split('\0')
    // Several loops call this often, and a host has thousands of processes.
    if (!words[0]?.endsWith(component)) return false
    const info = { words, cgroup: read('cgroup'), status: read('status') }
    return isComponent(component, info) && readlinkSync(`/proc/${pid}/ns/net`) === hostNetwork && pid
  })
  return first
}

/** kubelet restarts the component if its manifest is still in place. */
export const signal = (component: Component, name: 'SIGTERM' | 'SIGKILL'): void =>
  signalProcess(processOf(component), name)

export function signalProcess(pid: number | undefined, name: 'SIGTERM' | 'SIGKILL'): void {
  // It may have just exited.
  if (pid !== undefined) tryCall(() => process.kill(pid, name))
}

export const isListening = async (port: number): Promise<boolean> =>
  (await command('ss', ['-Hltn', `sport = :${port}`])) !== ''

export const isActive = (unit: string): Promise<boolean> =>
  command('systemctl', ['is-active', '--quiet', unit]).then(
    () => true,
    () => false,
  )

const everyMs = 200
const gracefulMs = 30_000
/** Time for in-flight requests after the apiserver closes its port. After that it would only wait for watches. */
const lastRequestsMs = 500

/**
 * Removes a static pod's manifest and waits until the component has exited.
 * @param keepIn the directory to move the manifest to. Default: delete it.
 */
export async function endPod(component: Component, keepIn?: string): Promise<void> {
  const port = apiPortIn(ownManifests())
  await (keepIn
    ? moveIfThere(manifestPath(component), manifestPath(component, keepIn))
    : rm(manifestPath(component), { force: true }))
  const hasEnded = (): boolean => processOf(component) === undefined
  const isIdle = async (): Promise<boolean> =>
    hasEnded() || (component === 'kube-apiserver' && !(await isListening(port)))
  if ((await isActive('kubelet')) && !(await until(isIdle, { timeoutMs: gracefulMs, everyMs })))
    // kubelet ignores a removed manifest until it has reached an apiserver once.
    await command('systemctl', ['restart', 'kubelet'])
  if (hasEnded()) return
  await sleep(lastRequestsMs)
  await killPods([component])
}

/** Terminates the apiserver, so that kubelet restarts it. */
export async function restartApiserver(): Promise<void> {
  const [pid, port] = [processOf('kube-apiserver'), apiPortIn(ownManifests())]
  const hasEnded = (): boolean => processOf('kube-apiserver') !== pid
  signal('kube-apiserver', 'SIGTERM')
  await until(async () => hasEnded() || !(await isListening(port)), { timeoutMs: gracefulMs, everyMs })
  await sleep(lastRequestsMs)
  if (!hasEnded()) signal('kube-apiserver', 'SIGKILL')
}

/** Kills components whose manifests are gone. kubelet may be starting one, so they must stay down for `quietMs`. */
export async function killPods(components: readonly Component[], quietMs = 0): Promise<void> {
  let lastRunningMs = performance.now()
  const haveEnded = (): boolean => {
    const running = components.filter((component) => processOf(component) !== undefined)
    for (const component of running) signal(component, 'SIGKILL')
    if (running.length > 0) lastRunningMs = performance.now()
    return running.length === 0 && performance.now() - lastRunningMs >= quietMs
  }
  if (!(await until(haveEnded, { timeoutMs: 60_000, everyMs })))
    throw new Error(`${components.join(' or ')} did not stop`)
}

export const hasBindAddress = (): boolean => hostIn(ownApiserverUrl(ownManifests())) !== '127.0.0.1'
