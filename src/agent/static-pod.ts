import { existsSync } from 'node:fs'
import { readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { HoldfastError } from '../base/errors.ts'
import { until } from '../base/until.ts'
import { describeCopies, manifestCopies } from '../kube/config/manifest-copies.ts'
import { copiesPart } from '../state/store/heartbeats.ts'
import { command, ctr } from './command.ts'
import { folders } from './context.ts'
import { every } from './tick.ts'

const pollIntervalMs = 300
const copiesEveryMs = 15_000

/** Where kubelet reads the manifest of a static pod. */
export const manifestOf = (pod: string): string => join(folders.manifests, `${pod}.yaml`)

/** Synchronous, because it is called several times a second and the thread pool would cost more than the check. */
export const hasManifest = (pod: string): boolean => existsSync(manifestOf(pod))

/** Reports copies of the control plane's manifests. They are the administrator's files, so they are left alone. */
export function watchManifestCopies(reportWaiting: (part: string, reason: string | undefined) => void): void {
  let reported: string | undefined
  async function check(): Promise<void> {
    const copies = await manifestCopies(folders.manifests, await readdir(folders.manifests), (path) =>
      readFile(path, 'utf8'),
    )
    const reason = copies.length > 0 ? `${describeCopies(copies)}. Move it to another directory` : undefined
    if (reason !== reported) reportWaiting(copiesPart, reason)
    reported = reason
  }
  // A new master does not have the directory yet.
  every(copiesEveryMs, () => check().catch(() => {}))
}

export interface EndOptions {
  timeoutMs?: number
  restartKubeletAfterMs?: number
  kill?: boolean
}

/**
 * Removes the manifest and waits until the pod has really stopped, for at most `timeoutMs`. A crashing pod has no
 * process at times, but its sandbox keeps running. kubelet ignores removed manifests until it has reached an
 * apiserver, so after `restartKubeletAfterMs` (default: half the timeout) it is restarted and the processes are killed.
 * With `kill`, they are killed immediately.
 * @throws HoldfastError `static-pod-not-ended`
 */
export async function endStaticPod(
  pod: string,
  { timeoutMs = 60_000, restartKubeletAfterMs = timeoutMs / 2, kill = false }: EndOptions = {},
): Promise<void> {
  await rm(manifestOf(pod), { force: true })
  const started = performance.now()
  let restarted = false
  let running: Task[] = []
  const hasEnded = async (isLast: boolean): Promise<boolean> => {
    // A listing starts two processes. The pod may have other containers by the time these have exited.
    running = running.filter(({ pid }) => existsSync(`/proc/${pid}`))
    if (running.length === 0 || kill || restarted) running = await tasksOf(pod)
    if (running.length === 0) return true
    if (isLast) {
      throw new HoldfastError(
        'static-pod-not-ended',
        `${pod} is still running ${timeoutMs / 1000} s after its manifest was removed`,
      )
    }
    if (!restarted && performance.now() - started > restartKubeletAfterMs) {
      restarted = true
      await command('systemctl', ['restart', 'kubelet'])
    }
    // The restarted kubelet does not know the pod, and stops nothing before it has reached an apiserver.
    if (kill || restarted) await killTasks(running)
    return false
  }
  await until(hasEnded, { timeoutMs, everyMs: pollIntervalMs })
}

interface Task {
  id: string
  pid: string
}

async function killTasks(tasks: readonly Task[]): Promise<void> {
  // Ignore failures: it may have exited in the meantime.
  for (const { id } of tasks) await ctr('tasks', 'kill', '--signal', 'SIGKILL', id).catch(() => {})
}

/**
 * Running containers of the pod according to containerd, including its sandbox, which alone has the pod's labels.
 * kubelet appends the node's name, so the start of the pod's name also fits a user's `kube-apiserver-proxy`. Only
 * static pods have a UID without dashes.
 */
async function tasksOf(pod: string): Promise<Task[]> {
  const ofPod = `labels."io.kubernetes.pod.name"~="^${pod}-",labels."io.kubernetes.pod.uid"~="^[0-9a-f]+$"`
  const container = pod.startsWith('etcd-') ? 'etcd' : pod
  const filters = [
    `${ofPod},labels.component==${pod}`,
    `${ofPod},labels."io.kubernetes.container.name"==${container}`,
  ]
  const containers = linesOf(await ctr('containers', 'list', '--quiet', ...filters))
  if (containers.length === 0) return []
  return linesOf(await ctr('tasks', 'list')).flatMap((line) => {
    const [id = '', pid = ''] = line.split(/ +/)
    return containers.includes(id) ? { id, pid } : []
  })
}

const linesOf = (text: string): string[] => text.split('\n').filter((line) => line !== '')
