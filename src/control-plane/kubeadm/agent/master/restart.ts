import { readFile } from 'node:fs/promises'
import { command } from '../../../../agent/command.ts'
import { kubeletProperty } from '../../../../agent/kubelet-unit.ts'
import { isHealthy } from '../../../../agent/node/own-health.ts'
import { kubeletHealthUrl, whyCrashing } from '../../../../agent/settings/first-start.ts'
import { podLogTail, runsOf, unitLogTail, whyNotStarted } from '../../../../agent/settings/log-tail.ts'
import { messageOf } from '../../../../base/errors.ts'
import { until, untilClear } from '../../../../base/until.ts'
import { masterManifests } from '../../../../core/plan/host-node.ts'
import { type KubeApi, kubeApi } from '../../../../kube/api/api.ts'
import { readinessPath } from '../../../../kube/balancer/render.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import { type Component, ownApiserverUrl, probeUrlIn } from '../../../../kube/kubeadm/static-pod.ts'
import { parseKubeconfig } from '../../../../state/pki/kubeconfig.ts'
import { rejectionIn } from '../../host/applied-settings.ts'
import { nodesAuthority } from '../../manifests/needed-files.ts'
import { joinedBundles } from '../../pki/trust.ts'
import { endPod, ownManifests, processOf, writeManifest } from './static-pods.ts'

/** Restarts this host's components, and waits until they are healthy. */

const waitOptions = { timeoutMs: 4 * 60_000, everyMs: 500 }
/** Some components respond before loading all their settings. Load balancers also need time to detect an apiserver. */
const settleMs = 6_000
/** kubelet starts a static pod within this time, unless something blocks it. */
const startsWithinMs = 45_000

interface Watched {
  name: string
  pid(): Promise<number | undefined> | number | undefined
  /** Undefined if it is healthy. */
  problem(): Promise<string | undefined>
  /** Its last log message, once waiting is pointless. */
  crash(isLast: boolean): Promise<string | undefined>
}

/** @throws Error with the component's last log message */
async function untilWorking({ name, pid, problem, crash }: Watched): Promise<void> {
  let healthy: { pid: number; sinceMs: number } | undefined
  await until(async (isLast) => {
    const now = await pid()
    const why = now === undefined ? 'it is not running' : await problem()
    if (now !== undefined && why === undefined) {
      if (healthy?.pid !== now) healthy = { pid: now, sinceMs: performance.now() }
      return isLast || performance.now() - healthy.sinceMs >= settleMs
    }
    healthy = undefined
    const message = await crash(isLast).catch(() => undefined)
    if (message ?? isLast) throw new Error(`${name} is unhealthy: ${message ?? why}`)
    return false
  }, waitOptions)
}

const problemAt = async (url: string | undefined): Promise<string | undefined> =>
  url === undefined || (await isHealthy(url)) ? undefined : `health check ${url} failed`

/** A client for one apiserver, using the local admin.conf, which may trust only the endpoint's CA. The caller closes it. */
export async function adminApi(server: string): Promise<KubeApi> {
  const file = inKubernetes('admin.conf')
  const { ca = '', cert = '', key = '' } = parseKubeconfig(await readFile(file, 'utf8'), file)
  const trusted = joinedBundles(ca, await readFile(nodesAuthority, 'utf8'))
  return kubeApi({ server, serverName: 'kubernetes', ca: trusted, cert, key, timeoutMs: 5_000 })
}

/** An apiserver can be ready and still reject its administrators, who could then not repair it. */
async function apiserverError(): Promise<string | undefined> {
  const api = await adminApi(ownApiserverUrl(ownManifests()))
  try {
    await api.rawGet(readinessPath)
    await api.get('/api/v1/nodes?limit=1')
    return undefined
  } catch (error) {
    return messageOf(error)
  } finally {
    api.close()
  }
}

/** Undefined if the component is healthy. */
async function problemOf(
  component: Component,
  manifest = ownManifests()[component],
): Promise<string | undefined> {
  if (manifest === undefined || processOf(component) === undefined) return 'it is not running'
  return component === 'kube-apiserver'
    ? apiserverError().catch(messageOf)
    : problemAt(probeUrlIn(manifest, component))
}

/** @throws Error with the last reason */
export async function untilApiserverWorks(): Promise<void> {
  const reason = await untilClear(() => problemOf('kube-apiserver'), { ...waitOptions, everyMs: 250 })
  if (reason) throw new Error(`kube-apiserver is unhealthy: ${reason}`)
}

export async function workingComponents(): Promise<Component[]> {
  const problems = await Promise.all(masterManifests.map((component) => problemOf(component)))
  return masterManifests.filter((_, at) => problems[at] === undefined)
}

/** Waits until all components have been healthy for `settleMs`. @throws Error for the first unhealthy one */
export async function stillWorks(components: readonly Component[]): Promise<void> {
  if (components.length === 0) return
  let sinceMs = performance.now()
  await until(async (isLast) => {
    for (const component of components) {
      const problem = await problemOf(component)
      if (problem === undefined) continue
      const rejection = await whyRejected([component])
      if (rejection ?? isLast) throw new Error(rejection ?? `${component} is unhealthy: ${problem}`)
      sinceMs = performance.now()
      return false
    }
    return isLast || performance.now() - sinceMs >= settleMs
  }, waitOptions)
}

/** @param isTrial fail early on a crash loop. False for a rollback, where the logs may be from the failed attempt. */
export async function replacePod(component: Component, manifest: string, isTrial: boolean): Promise<void> {
  await endPod(component)
  const old = await runsOf(component)
  const writtenMs = Date.now()
  await writeManifest(component, manifest)
  const beganMs = performance.now()
  await untilWorking({
    name: component,
    pid: () => processOf(component),
    problem: () => problemOf(component, manifest),
    async crash(isLast) {
      if (!isTrial && !isLast) return undefined
      const runs = await runsOf(component, writtenMs)
      // With an unchanged manifest, kubelet may keep the restart count.
      const count = runs ? runs.restarts - (runs.folder === old?.folder ? old.restarts : -1) : 0
      if (!runs || count === 0)
        return performance.now() - beganMs > startsWithinMs ? whyNotStarted(component) : undefined
      if (count > 2) return whyCrashing(component)
      return isLast && processOf(component) === undefined ? podLogTail(runs) : undefined
    },
  })
}

/** Why the running kubelet rejected one of these pods, if it did. It does not retry until it restarts. */
export async function whyRejected(components: readonly Component[]): Promise<string | undefined> {
  if (components.length === 0) return undefined
  const own = `_PID=${await kubeletProperty('MainPID').catch(() => 0)}`
  const options = ['--boot', '--no-pager', '--quiet', '--output=cat', '--lines=1000', '--unit=kubelet']
  return rejectionIn(await command('journalctl', [...options, own]).catch(() => ''), components)
}

/** Containers keep running, provided that kubelet readmits their pods. */
export async function restartKubelet(): Promise<void> {
  // An administrator may have moved or closed the port.
  const url = (await isHealthy(kubeletHealthUrl)) ? kubeletHealthUrl : undefined
  await command('systemctl', ['daemon-reload'])
  await command('systemctl', ['reset-failed', 'kubelet'])
  await command('systemctl', ['restart', 'kubelet'])
  const pid = async (): Promise<number | undefined> => (await kubeletProperty('MainPID')) || undefined
  await untilWorking({
    name: 'kubelet',
    pid,
    problem: () => problemAt(url),
    // Once kubelet is running again, its last log message no longer explains the crash.
    crash: async (isLast) =>
      (isLast || (await kubeletProperty('NRestarts')) > 0) && (await pid()) === undefined
        ? unitLogTail('kubelet.service')
        : undefined,
  })
}
