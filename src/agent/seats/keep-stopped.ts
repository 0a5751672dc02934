import { mkdirSync, watch } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { stoppedFolder } from '../../base/constants.ts'
import { tryCall } from '../../base/errors.ts'
import { type ComponentName, type Mark, stoppedBy, unitNames } from '../../core/quorum/components.ts'
import { stoppedPart } from '../../state/store/heartbeats.ts'
import { type AgentContext, folders } from '../context.ts'
import { writeIfChanged } from '../files.ts'
import { repeat } from '../scheduler.ts'
import { endStaticPod, hasManifest } from '../static-pod.ts'
import { readMarks, restartSuffix } from '../stopped.ts'
import { wakeablePause, wakeLoops } from '../tick.ts'
import { stopEtcd } from './etcd/process.ts'

/**
 * Stops the static pods that an operator marked as stopped, one at a time, and reports them. systemd checks the
 * kubelet and containerd marker files itself. Never returns.
 * @action boot-machine
 */
export async function keepStopped(context: AgentContext): Promise<never> {
  const ended = new Set<ComponentName>()
  // If a directory cannot be watched, the loops see its changes at their next tick.
  for (const folder of [stoppedFolder, folders.manifests]) tryCall(() => wakeOnChange(folder))
  return repeat(context, 'stopping', wakeablePause(), async () => {
    const marks = readMarks()
    const named = [...marks].filter(([, mark]) => mark === 'stop').map(([name]) => name)
    context.reportWaiting(stoppedPart, named.length > 0 ? named.join(', ') : undefined)
    // Only containerd can stop containers. While it is stopped, the CLI does not request that.
    const off = marks.has('containerd') ? [] : stoppedBy(marks).filter((name) => !unitNames.includes(name))
    for (const name of ended) if (!off.includes(name)) ended.delete(name)
    for (const pod of off) {
      // Another part of the agent may have been about to write the manifest.
      if (ended.has(pod) && !hasManifest(pod)) continue
      // Without kubelet, nothing else stops it.
      await endPod(pod, { kill: marks.has('kubelet') })
      ended.add(pod)
    }
    for (const [name, mark] of marks) {
      if (mark === 'restart') await rm(join(stoppedFolder, `${name}${restartSuffix}`), { force: true })
    }
  })
}

function wakeOnChange(folder: string): void {
  mkdirSync(folder, { recursive: true })
  watch(folder, wakeLoops).on('error', wakeLoops)
}

/** Stops this master's part of the control plane permanently. @action boot-machine */
export async function stopPermanently(): Promise<void> {
  const marks = new Map<ComponentName, Mark>([
    ['etcd-main', 'stop'],
    ['etcd-events', 'stop'],
  ])
  for (const name of marks.keys()) await writeIfChanged(join(stoppedFolder, name), '')
  for (const pod of stoppedBy(marks)) await endPod(pod)
}

function endPod(pod: ComponentName, { kill = false } = {}): Promise<void> {
  // An apiserver first completes its open requests.
  const options = { kill, restartKubeletAfterMs: pod === 'kube-apiserver' ? 30_000 : 10_000 }
  if (pod === 'etcd-main') return stopEtcd('main', options)
  if (pod === 'etcd-events') return stopEtcd('events', options)
  return endStaticPod(pod, options)
}
