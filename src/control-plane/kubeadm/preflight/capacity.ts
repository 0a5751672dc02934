import { error, type Problem } from '../../../base/errors.ts'
import { masterManifests } from '../../../core/plan/host-node.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import type { Node, Pod } from '../../../kube/api/objects.ts'
import { nodePath } from '../../../kube/kubeadm/nodes.ts'
import { type Manifests, parsePod } from '../../../kube/kubeadm/static-pod.ts'
import { combine, parseResources, requestsOf } from '../../../kube/scheduling/resources.ts'

const amounts: Record<string, (amount: number) => string> = {
  cpu: (millicores) => `${millicores}m of CPU`,
  memory: (bytes) => `${Math.ceil(bytes / 2 ** 20)} MiB of memory`,
  pods: (count) => `${count} pod ${count === 1 ? 'slot' : 'slots'}`,
}

/** kubelet evicts other pods to admit control plane pods (pkg/kubelet/preemption/preemption.go). */
export async function capacityProblems(
  api: Pick<KubeApi, 'get' | 'each'>,
  node: string,
  manifests: Manifests,
): Promise<Problem[]> {
  const { status } = await api.get<Node>(nodePath(node))
  const pods = masterManifests.map((name) => parsePod(manifests[name] ?? '') as Pod)
  // An interrupted conversion may have started some of them.
  const started = masterManifests.map((name) => `${name}-${node}`)
  const fieldSelector = `spec.nodeName=${node},status.phase!=Succeeded,status.phase!=Failed`
  await api.each<Pod>(`/api/v1/pods?${new URLSearchParams({ fieldSelector })}`, (pod) => {
    if (!started.includes(pod.metadata?.name ?? '')) pods.push(pod)
  })
  const requested = combine(pods.map(({ spec }) => requestsOf(spec ?? {})))
  const allocatable = parseResources(status?.allocatable)
  const lacking = Object.entries(amounts).flatMap(([resource, show]) => {
    const excess = (requested[resource] ?? 0) - (allocatable[resource] ?? Infinity)
    return excess > 0 ? show(excess) : []
  })
  if (lacking.length === 0) return []
  return [
    error(
      `nodes.${node}`,
      `${node} needs another ${lacking.join(' and ')} for a control plane, so kubelet would evict other pods`,
      'Move some of its pods to other nodes, or choose another master.',
    ),
  ]
}
