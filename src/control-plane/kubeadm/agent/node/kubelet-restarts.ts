import { existsSync, statSync } from 'node:fs'
import type { Gate } from '../../../../agent/actions/gate.ts'
import { command } from '../../../../agent/command.ts'
import { recordEvent } from '../../../../agent/events/record.ts'
import { kubeletAgeMs } from '../../../../agent/kubelet-unit.ts'
import { isHealthy } from '../../../../agent/node/own-health.ts'
import { kubeletHealthUrl } from '../../../../agent/settings/first-start.ts'
import { runsOf } from '../../../../agent/settings/log-tail.ts'
import { masterManifests } from '../../../../core/plan/host-node.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import { type Component, dataFolderIn } from '../../../../kube/kubeadm/static-pod.ts'
import { runtimeResponds } from '../master/kubeadm.ts'
import { ownPause } from '../master/own-state.ts'
import { whyRejected } from '../master/restart.ts'
import { isActive, isListening, manifestPath, ownManifests, processOf } from '../master/static-pods.ts'

export async function kubeletProblem(): Promise<string | undefined> {
  // After `kubeadm reset`, kubelet is not meant to run.
  if (!existsSync(inKubernetes('kubelet.conf')) || (await isHealthy(kubeletHealthUrl))) return undefined
  if (!(await isActive('kubelet'))) return 'it was not running'
  // An administrator may have moved or closed the port.
  return (await isListening(Number(new URL(kubeletHealthUrl).port))) ? 'it was not healthy' : undefined
}

/**
 * kubelet ignores a changed manifest until it has reached an apiserver once (`deletePod` in pkg/kubelet/kubelet.go). It
 * then keeps starting the old pod, whose log directory is older than the manifest.
 */
async function startsOldPod(component: Component): Promise<boolean> {
  const changedMs = statSync(manifestPath(component)).ctimeMs
  const runs = await runsOf(component, changedMs + podChangeMs)
  const bornMs = runs && statSync(runs.folder).birthtimeMs
  if (!bornMs || bornMs > changedMs) return false
  // A rewrite with the same content looks the same, so a kubelet that has started since is innocent.
  return (await kubeletAgeMs()) > Date.now() - changedMs
}

/** Time for kubelet to read a manifest, and for the old pod's last words. */
const podChangeMs = 60_000

/** The journal's last lines soon stop showing a rejection. */
const rejected = new Set<Component>()

/** A component that crashes, or lacks its image, would do the same under a restarted kubelet. */
async function missedComponent(): Promise<string | undefined> {
  for (const name of masterManifests) {
    const isMissing = existsSync(manifestPath(name)) && processOf(name) === undefined
    if (!isMissing) rejected.delete(name)
    else if (rejected.has(name) || (await whyRejected([name]))) rejected.add(name)
    if (rejected.has(name)) return `it rejected ${name}`
    if (isMissing && (await startsOldPod(name))) return `it ignored the new manifest of ${name}`
  }
  return undefined
}

/** It has exited, and systemd will start it again. */
export const isKubeletCrashing = async (): Promise<boolean> =>
  (await command('systemctl', ['show', '--value', '--property=SubState', 'kubelet'])).startsWith(
    'auto-restart',
  )

async function canRestartHelp(): Promise<boolean> {
  if ((await isKubeletCrashing()) || !(await runtimeResponds()) || (await ownPause())) return false
  // Otherwise the guard would stop etcd, whose disk may be unmounted, or whose data someone is restoring.
  return !existsSync(manifestPath('etcd')) || existsSync(`${dataFolderIn(ownManifests())}/member`)
}

/** @param afterMs half of the time until a failover, which the first restart may still prevent */
export async function keepKubelet(gate: Gate, afterMs: number): Promise<void> {
  const reason = (await kubeletProblem()) ?? (await missedComponent())
  async function act(): Promise<void> {
    rejected.clear()
    recordEvent('KubeletRestarted', `restarted kubelet: ${reason}`)
    await command('systemctl', ['reset-failed', 'kubelet'])
    // A frozen kubelet is killed only after systemd's stop timeout.
    await command('systemctl', ['restart', '--no-block', 'kubelet'])
  }
  const canHelp = reason !== undefined && (await canRestartHelp())
  await gate.attempt('restart-kubelet', canHelp ? { reason, cause: 'kubelet', afterMs, act } : undefined)
}
