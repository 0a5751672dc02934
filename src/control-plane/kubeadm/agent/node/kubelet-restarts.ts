import { existsSync } from 'node:fs'
import { command } from '../../../../agent/command.ts'
import { recordEvent } from '../../../../agent/events/record.ts'
import { isHealthy } from '../../../../agent/node/own-health.ts'
import { kubeletHealthUrl } from '../../../../agent/settings/first-start.ts'
import { decideRestart, type Restarts } from '../../../../core/healing/own.ts'
import { masterManifests } from '../../../../core/plan/host-node.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import { ownPause } from '../master/own-state.ts'
import { isActive, isListening, manifestPath, processOf } from '../master/static-pods.ts'

/** kubelet's probes restart a hung component. This covers kubelet itself, and components that it fails to start. */
export async function kubeletProblem(): Promise<string | undefined> {
  // After `kubeadm reset`, kubelet is not meant to run.
  if (!existsSync(inKubernetes('kubelet.conf'))) return undefined
  if (!(await isHealthy(kubeletHealthUrl))) {
    if (!(await isActive('kubelet'))) return 'it was not running'
    // An administrator may have moved or closed the port.
    if (await isListening(Number(new URL(kubeletHealthUrl).port))) return 'it was not healthy'
  }
  const missing = masterManifests.find(
    (name) => existsSync(manifestPath(name)) && processOf(name) === undefined,
  )
  return missing && `${missing} was not running`
}

/** Restarts a kubelet that stays unhealthy. */
export function kubeletKeeper(afterMs: number): () => Promise<void> {
  let last: { restarts: Restarts; atMs: number } = { restarts: { count: 0 }, atMs: performance.now() }
  return async () => {
    const problem = await kubeletProblem()
    const state = {
      isBroken: problem !== undefined,
      isPaused: problem !== undefined && (await ownPause()) !== undefined,
    }
    const atMs = performance.now()
    const { restarts, isDue } = decideRestart(last.restarts, state, { elapsedMs: atMs - last.atMs, afterMs })
    last = { restarts, atMs }
    if (!isDue) return
    recordEvent('KubeletRestarted', `restarted kubelet: ${problem}`)
    await command('systemctl', ['reset-failed', 'kubelet'])
    // A frozen kubelet is killed only after systemd's stop timeout.
    await command('systemctl', ['restart', '--no-block', 'kubelet'])
  }
}
