import { messageOf } from '../base/errors.ts'
import { untilClear } from '../base/until.ts'
import type { HostNode } from '../core/plan/host-node.ts'
import type { KubeApi } from '../kube/api/api.ts'
import { isReady, type Pod } from '../kube/api/objects.ts'
import {
  hasEnded,
  isDaemonSetPod,
  reusesKubeconfig,
  workloadName,
  writesCniFiles,
} from '../kube/kubeadm/pod-clients.ts'

type PodApi = Pick<KubeApi, 'each' | 'list' | 'delete'>
type PodHost = Pick<HostNode, 'name' | 'notReady'>

const waitOptions = { timeoutMs: 5 * 60_000, everyMs: 500 }

/**
 * Restarts DaemonSet pods that use kube-proxy's or their node's kubeconfig, one at a time. Otherwise they would keep
 * using the old server.
 * @param isDue selects other DaemonSet pods instead
 * @throws Error if a pod that was ready does not come back. The remaining pods are left running.
 */
export async function restartDaemonSetPods(
  api: PodApi,
  nodes: readonly PodHost[],
  progress: (detail: string) => void,
  isDue: (pod: Pod) => boolean = reusesKubeconfig,
): Promise<void> {
  const working = nodes.filter(({ notReady }) => !notReady).map(({ name }) => name)
  const pods: Pod[] = []
  await api.each<Pod>('/api/v1/pods', (pod) => {
    const isRunning = !hasEnded(pod) && working.includes(pod.spec?.nodeName ?? '')
    if (isRunning && isDaemonSetPod(pod) && isDue(pod)) pods.push(pod)
  })
  for (const pod of pods) {
    const [name, node] = [workloadName(pod), pod.spec?.nodeName]
    const folder = `/api/v1/namespaces/${pod.metadata?.namespace}/pods`
    const obstacle = async (): Promise<string | undefined> => {
      const { items } = await api.list<Pod>(`${folder}?fieldSelector=spec.nodeName%3D${node}`)
      const isNext = (one: Pod): boolean =>
        workloadName(one) === name && one.metadata?.uid !== pod.metadata?.uid
      return items.some((one) => isNext(one) && isReady(one)) ? undefined : 'its new pod is not ready'
    }
    progress(`restarting ${name} on ${node}`)
    await api.delete(`${folder}/${pod.metadata?.name}`)
    const reason = isReady(pod) ? await untilClear(() => obstacle().catch(messageOf), waitOptions) : undefined
    if (reason) throw new Error(`${name} did not come back on ${node}: ${reason}`)
  }
}

/**
 * Calico and Multus give their CNI plugins a kubeconfig with a token, and may renew it only after hours, or never. Once
 * that token is rejected, no pod can start or terminate. Their DaemonSets write a new one at startup.
 * @param nodes each with the names in its /etc/cni/net.d
 */
export async function renewCniTokens(
  api: PodApi,
  nodes: readonly (PodHost & { cniFiles: readonly string[] })[],
  progress: (detail: string) => void,
): Promise<void> {
  // As in calico-kubeconfig and multus.d/multus.kubeconfig.
  const withToken = nodes.filter(({ cniFiles }) => cniFiles.some((file) => /kubeconfig$|\.d$/.test(file)))
  if (withToken.length > 0) await restartDaemonSetPods(api, withToken, progress, writesCniFiles)
}
