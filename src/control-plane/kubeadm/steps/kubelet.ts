import { setTimeout as sleep } from 'node:timers/promises'
import { until, untilClear } from '../../../base/until.ts'
import { forgetsReadiness } from '../../../core/plan/host-node.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import { isReady, type Pod } from '../../../kube/api/objects.ts'
import { kubeconfigs } from '../../../kube/kubeadm/paths.ts'
import type { ConnectedNode, StepContext } from './step-context.ts'

export const restartKubelet = (context: StepContext, one: ConnectedNode): Promise<void> =>
  keepingPodsReady(context, one, () => one.host.run(['systemctl', 'restart', 'kubelet']))

/** Restarts kubelet if its kubeconfig changes. @param servers one URL for all files, or URLs by file name */
export function pointKubelet(
  context: StepContext,
  one: ConnectedNode,
  servers: string | Record<string, string>,
): Promise<void> {
  const byFile =
    typeof servers === 'string' ? Object.fromEntries(kubeconfigs.map((file) => [file, servers])) : servers
  return keepingPodsReady(context, one, () =>
    context.agents.run(one.host, 'point-kubeconfigs', { servers: byFile }),
  )
}

/** kubelet reports its first pod statuses within this time of renewing its lease. */
const reportsWithinMs = 5_000
const waitOptions = { timeoutMs: 3 * 60_000, everyMs: 500 }

/**
 * Waits until such pods are ready again, so that a Service does not lose endpoints on several nodes together. A pod may
 * also fail for other reasons, so a timeout is not an error.
 */
export async function keepingPodsReady(
  context: StepContext,
  { node }: ConnectedNode,
  restart: () => Promise<unknown>,
): Promise<void> {
  const before = forgetsReadiness(node) ? await readyAfterProbes(await context.api(), node.name) : []
  await restart()
  if (before.length === 0) return
  const api = await context.api()
  const renewal = async (): Promise<string | undefined> =>
    (await api.tryGet(`/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/${node.name}`))
      ?.metadata?.resourceVersion
  const first = await renewal()
  // If the lease is unchanged after a whole period, it was renewed before the first read.
  await until(async () => (await renewal()) !== first, { ...waitOptions, timeoutMs: 10_000 })
  await sleep(reportsWithinMs)
  const unready = async (): Promise<string | undefined> => {
    const pods = await probedPods(api, node.name)
    const waiting = pods.find(({ name, isReady }) => !isReady && before.includes(name))
    return waiting && `waiting for pod ${waiting.name} on ${node.name}`
  }
  await untilClear(unready, { ...waitOptions, progress: context.progress })
}

/** Skips static pods, which do not back a Service. */
async function probedPods(api: KubeApi, node: string): Promise<{ name: string; isReady: boolean }[]> {
  const found: { name: string; isReady: boolean }[] = []
  const query = new URLSearchParams({ fieldSelector: `spec.nodeName=${node}` })
  await api.each<Pod>(`/api/v1/pods?${query}`, (pod) => {
    const { metadata, spec } = pod
    const isProbed = spec?.containers.some((one) => one.readinessProbe ?? one.startupProbe)
    if (!isProbed || metadata?.deletionTimestamp || metadata?.annotations?.['kubernetes.io/config.mirror'])
      return

    found.push({ name: `${metadata?.namespace}/${metadata?.name}`, isReady: isReady(pod) })
  })
  return found
}

const readyAfterProbes = async (api: KubeApi, node: string): Promise<string[]> =>
  (await probedPods(api, node)).filter(({ isReady }) => isReady).map(({ name }) => name)
