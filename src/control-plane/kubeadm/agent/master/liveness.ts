import { existsSync } from 'node:fs'
import { recordEvent } from '../../../../agent/events/record.ts'
import { readText, sendRequest } from '../../../../base/system/http.ts'
import {
  apiPortIn,
  type Manifests,
  mainContainer,
  type Probe,
  parsePod,
} from '../../../../kube/kubeadm/static-pod.ts'
import { balancerConfig } from '../../host/paths.ts'
import { ownManifests, processOf, signal } from './static-pods.ts'

/*
 * kubelet probes the apiserver at the master's own address. That routes to the load balancer, so a healthy apiserver
 * can mask a hung one. The agent therefore repeats kubeadm's probes on loopback, if the host has a load balancer.
 */

export const probeEveryMs = 10_000
const timeoutMs = 15_000

type Limits = Record<'started' | 'starting', number>

/** The failure thresholds: kubeadm's defaults, or the manifest's if they are higher. Pure. */
export function limitsIn({ 'kube-apiserver': manifest = '' }: Manifests): Limits {
  const { livenessProbe, startupProbe } = mainContainer(parsePod(manifest), 'kube-apiserver')
  const count = ({ failureThreshold = 3, periodSeconds = 10 }: Probe = {}): number =>
    Math.ceil((failureThreshold * periodSeconds * 1000) / probeEveryMs)
  const started = Math.max(8, count(livenessProbe))
  return { started, starting: Math.max(24, started, count(startupProbe)) }
}

/** The probe state of one process. */
export interface Liveness {
  hasStarted: boolean
  failures: number
}

/** Pure. */
export const afterProbe = ({ hasStarted, failures }: Liveness, isAlive: boolean): Liveness =>
  isAlive ? { hasStarted: true, failures: 0 } : { hasStarted, failures: failures + 1 }

export const needsRestart = ({ hasStarted, failures }: Liveness, limits: Limits): boolean =>
  failures >= limits[hasStarted ? 'started' : 'starting']

/** Kills an apiserver that stays unhealthy, so that kubelet restarts it. */
export function livenessKeeper(): () => Promise<void> {
  const unknown: Liveness = { hasStarted: false, failures: 0 }
  let last: { pid?: number | undefined; liveness: Liveness } = { liveness: unknown }
  return async () => {
    const pid = processOf('kube-apiserver')
    if (pid === undefined || !existsSync(balancerConfig)) return
    last = { pid, liveness: afterProbe(pid === last.pid ? last.liveness : unknown, await isAlive()) }
    if (last.liveness.failures === 0) return
    if (!needsRestart(last.liveness, limitsIn(ownManifests())) || processOf('kube-apiserver') !== pid) return
    recordEvent(
      'ApiserverRestarted',
      `restarted the apiserver: it failed ${last.liveness.failures} probes in a row`,
    )
    signal('kube-apiserver', 'SIGKILL')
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
