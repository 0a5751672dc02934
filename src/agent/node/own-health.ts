import { Agent as PlainAgent } from 'node:http'
import { Agent as SecureAgent } from 'node:https'
import { readText, sendRequest } from '../../base/system/http.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import type { Node } from '../../kube/api/objects.ts'
import { healthUrls } from '../../kube/config/health-urls.ts'
import { tick } from '../tick.ts'
import { controlPlaneCondition, failingIn } from './node-conditions.ts'

const everyMs = 10_000
const probeTimeoutMs = 5_000
/** High enough that a starting or restarting component is not reported. */
const failureThreshold = 3

/**
 * Reports unhealthy components of this master as a condition of its node. Only this machine reaches its
 * controller-manager and scheduler, and their mirror pods are missing while a webhook rejects pods. Never returns.
 */
export async function reportOwnHealth(
  name: string,
  api: () => Promise<KubeApi>,
  node: () => Node | undefined,
): Promise<never> {
  const check = ownHealth(name, api, node, isHealthy)
  for (;;) {
    await tick(everyMs)
    // Nothing is repaired without the API, and the next check retries.
    await check().catch(() => {})
  }
}

/** Each call probes every component once, and patches the node if the result has changed. @action keep-files */
export function ownHealth(
  name: string,
  api: () => Promise<Pick<KubeApi, 'patch'>>,
  node: () => Node | undefined,
  ask: (url: string) => Promise<boolean>,
): () => Promise<void> {
  const failures = new Map<string, number>()
  return async () => {
    const reported: readonly string[] = failingIn(node()?.status?.conditions)
    const failing: string[] = []
    for (const [component, url] of Object.entries(healthUrls)) {
      const count = (await ask(url)) ? 0 : (failures.get(component) ?? 0) + 1
      failures.set(component, count)
      // After a reboot, a component stays unhealthy until it passes a probe.
      if (count >= (reported.includes(component) ? 1 : failureThreshold)) failing.push(component)
    }
    if (!node() || failing.join() === reported.join()) return
    const condition = {
      type: controlPlaneCondition,
      ...(failing.length > 0
        ? { status: 'True', reason: 'HealthChecksFail', message: failing.join(', ') }
        : { status: 'False', reason: 'HealthChecksPass', message: 'all components are healthy' }),
      lastTransitionTime: new Date().toISOString(),
    }
    const change = { status: { conditions: [condition] } }
    await (await api()).patch(`/api/v1/nodes/${name}/status`, change, { type: 'strategic' })
  }
}

const plain = new PlainAgent({ keepAlive: true })
/** The controllers' certificates are self-signed, and nothing leaves this machine. */
const secure = new SecureAgent({ keepAlive: true, rejectUnauthorized: false })

export async function isHealthy(url: string): Promise<boolean> {
  try {
    const options = {
      agent: url.startsWith('https:') ? secure : plain,
      signal: AbortSignal.timeout(probeTimeoutMs),
    }
    const response = await sendRequest(new URL(url), options)
    await readText(response)
    return response.statusCode === 200
  } catch {
    return false
  }
}
