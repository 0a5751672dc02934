import type { KubeApi } from '../../kube/api/api.ts'
import { type DaemonSet, isTrue, type Node } from '../../kube/api/objects.ts'
import { type Workload, whyUnready } from '../../kube/api/rollout.ts'
import { runsPodNetwork } from '../../kube/kubeadm/pod-clients.ts'

/**
 * Why a preset's pod network does not work yet, apart from its release. Calico's DaemonSet belongs to its operator,
 * and a node is Ready as soon as the plugin is installed, even if `calico-node` then fails.
 */
export async function podNetworkErrors(api: Pick<KubeApi, 'list'>): Promise<string[]> {
  const notByHelm = encodeURIComponent('app.kubernetes.io/managed-by!=Helm')
  const [nodes, daemonSets] = await Promise.all([
    api.list<Node>('/api/v1/nodes?resourceVersion=0'),
    api.list<DaemonSet & Workload>(`/apis/apps/v1/daemonsets?labelSelector=${notByHelm}`),
  ])
  return [
    ...nodes.items.filter(lacksPlugin).map(({ metadata }) => `${metadata?.name} has no pod network yet`),
    ...daemonSets.items
      .filter(runsPodNetwork)
      .flatMap((one) => whyUnready({ ...one, kind: 'DaemonSet' }) ?? []),
  ]
}

const lacksPlugin = (node: Node): boolean =>
  !isTrue(node, 'Ready') &&
  (node.status?.conditions ?? []).some(({ message }) => /network plugin|cni/i.test(message ?? ''))
