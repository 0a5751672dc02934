import { existsSync } from 'node:fs'
import type { Gate, Remedy } from '../../../../agent/actions/gate.ts'
import { command } from '../../../../agent/command.ts'
import { recordEvent } from '../../../../agent/events/record.ts'
import { sha256Of } from '../../../../base/digest.ts'
import { readText, sendRequest } from '../../../../base/system/http.ts'
import {
  apiPortIn,
  type Manifests,
  mainContainer,
  type Probe,
  parsePod,
} from '../../../../kube/kubeadm/static-pod.ts'
import { balancerConfig } from '../../host/paths.ts'
import { isVoter } from './etcd.ts'
import { hasBindAddress, ownManifests, processOf, signalProcess } from './static-pods.ts'

/*
 * kubelet probes the apiserver at the master's own address. That routes to the load balancer, so a healthy apiserver
 * can mask a hung one. The agent therefore repeats kubeadm's probes on loopback, if the host has a load balancer.
 */

export const probeEveryMs = 10_000
const timeoutMs = 15_000

/** How long a started and a starting apiserver may fail: kubeadm's defaults, or the manifest's if they are longer. Pure. */
export function limitsIn({
  'kube-apiserver': manifest = '',
}: Manifests): Record<'startedMs' | 'startingMs', number> {
  const { livenessProbe, startupProbe } = mainContainer(parsePod(manifest), 'kube-apiserver')
  const limitMs = ({ failureThreshold = 3, periodSeconds = 10 }: Probe = {}): number =>
    failureThreshold * periodSeconds * 1000
  const startedMs = Math.max(80_000, limitMs(livenessProbe))
  return { startedMs, startingMs: Math.max(240_000, startedMs, limitMs(startupProbe)) }
}

/** Whether this process has the socket that a probe on loopback reaches. @param sockets the output of `ss`. Pure. */
export const listensOnLoopback = (sockets: string, pid: number): boolean =>
  sockets
    .split('\n')
    .some(
      (line) =>
        /^\S+ +\d+ +\d+ +(\*|0\.0\.0\.0|127\.0\.0\.1|\[::\]):/.test(line) && line.includes(`pid=${pid},`),
    )

/** Kills an apiserver that stays unhealthy, so that kubelet restarts it. */
export function livenessKeeper(gate: Gate): () => Promise<void> {
  let last: { pid?: number | undefined; hasStarted: boolean } = { hasStarted: false }

  async function findRemedy(): Promise<Remedy | undefined> {
    const pid = processOf('kube-apiserver')
    if (pid === undefined || !existsSync(balancerConfig)) return undefined
    const [isSame, isUp] = [pid === last.pid, await isAlive()]
    last = { pid, hasStarted: isUp || (isSame && last.hasStarted) }
    if (isUp || !isSame) return undefined
    const manifests = ownManifests()
    const sockets = await command('ss', ['-Hltnp', `sport = :${apiPortIn(manifests)}`])
    if (!listensOnLoopback(sockets, pid) || !(await isVoter())) return undefined
    const reason = 'it keeps failing its probes'
    return {
      reason,
      cause: sha256Of(manifests['kube-apiserver'] ?? ''),
      afterMs: limitsIn(manifests)[last.hasStarted ? 'startedMs' : 'startingMs'],
      async act() {
        recordEvent('ApiserverRestarted', `restarted the apiserver: ${reason}`)
        signalProcess(pid, 'SIGKILL')
      },
    }
  }

  return async () => {
    await gate.attempt('restart-apiserver', await findRemedy())
    if (existsSync(balancerConfig) && hasBindAddress())
      throw new Error(
        'it has --bind-address, so this host cannot fail over to other apiservers. Remove the flag',
      )
  }
}

/** Like kubelet, sends no credentials and skips TLS verification. A 4xx response also counts as alive. */
async function isAlive(): Promise<boolean> {
  const url = new URL(`https://127.0.0.1:${apiPortIn(ownManifests())}/livez?exclude=etcd`)
  try {
    const options = { agent: false, rejectUnauthorized: false, signal: AbortSignal.timeout(timeoutMs) }
    const response = await sendRequest(url, options)
    await readText(response)
    return (response.statusCode ?? 0) < 500
  } catch {
    return false
  }
}
