import { ownApi } from '../../../../agent/node/own-api.ts'
import type { OwnNode } from '../../../../agent/node/registration.ts'
import { retry } from '../../../../base/until.ts'
import { isKubeReason } from '../../../../kube/api/api.ts'
import type { Node } from '../../../../kube/api/objects.ts'
import { cordon, isCordonedByHoldfast } from '../../../../kube/drain/cordon.ts'
import { conditionTaint } from '../../../../kube/kubeadm/former-nodes.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import type { AgentSettings } from '../../host/settings.ts'
import { isActive } from '../master/static-pods.ts'

/** After this time, a deleted Node's pod CIDR may have been reassigned. */
const podCidrKeptMs = 2 * 60_000

interface Host {
  name: string
  role: AgentSettings['role']
  /** A network plugin may depend on the Node's pod CIDR and annotations. The built-in network adapts to a new CIDR. */
  hasPlugin: boolean
}

/**
 * This host's Node. kubeadm and administrators set its labels and taints through the API, so kubelet would re-register
 * it without them, and pods could land on a master. The agent therefore recreates it as last seen.
 * @param isVoter a master that was replaced while offline must not come back as a master
 * @action register-node
 */
export function hostNode(host: Host, isVoter: () => Promise<boolean>): OwnNode {
  const { name, role, hasPlugin } = host
  const asKubelet = ownApi(inKubernetes('kubelet.conf'))
  const creator = role === 'master' ? ownApi(inKubernetes('admin.conf')) : asKubelet
  let last: { node: Node; isCordoned: boolean; atMs: number } | undefined
  return {
    pollIntervalMs: 5_000,
    async exists() {
      try {
        const found = await (await asKubelet()).tryGet<Node>(`/api/v1/nodes/${name}`)
        if (found)
          last = {
            node: replacementNode(found, host),
            isCordoned: isCordonedByHoldfast(found),
            atMs: Date.now(),
          }
        return found !== undefined
      } catch {
        return undefined
      }
    },
    async prepare() {
      // An administrator who stopped kubelet is decommissioning the host.
      if (!(await isActive('kubelet'))) return false
      if (role === 'master' && !(await isVoter()))
        throw new Error('this master has no Node, and its etcd member is not a voter')
      if (hasPlugin && Date.now() - (last?.atMs ?? 0) > podCidrKeptMs)
        throw new Error(
          'this host has no Node, and its pod network may not work with a new one. Reboot the host',
        )
      const api = await creator()
      try {
        if (!last) await api.create('/api/v1/nodes?dryRun=All', { metadata: { name } })
        const created = last && (await api.create<Node>('/api/v1/nodes', last.node))
        if (created && last?.isCordoned)
          await retry(async () => cordon(api, await api.get(`/api/v1/nodes/${name}`)), attempts)
        return true
      } catch (error) {
        if (isKubeReason(error, 'AlreadyExists')) return false
        throw error
      }
    },
  }
}

/** Controllers update a new Node immediately, so the cordon may hit a conflict. */
const attempts = { timeoutMs: 5_000, everyMs: 200 }

/** The labels that NodeRestriction admission lets kubelet set. Source: `IsKubeletLabel` in k8s.io/kubelet. */
const isKubeletLabel = (key: string): boolean =>
  !/^([^/]+\.)?(kubernetes|k8s)\.io\//.test(key) ||
  /^([^/]+\.)?(kubelet|node)\.kubernetes\.io\//.test(key) ||
  /^(kubernetes\.io\/(hostname|os|arch)|beta\.kubernetes\.io\/(os|arch|instance-type))$/.test(key) ||
  /^(topology|failure-domain\.beta)\.kubernetes\.io\/(zone|region)$/.test(key)

/** The replacement for a deleted Node. Holdfast's own cordon needs its field manager, so it is set afterwards. Pure. */
export function replacementNode(node: Node, { name, role, hasPlugin }: Host): Node {
  const { labels = {}, annotations = {} } = node.metadata ?? {}
  const { taints = [], unschedulable = false, providerID, podCIDR, podCIDRs } = node.spec ?? {}
  const { capacity = {}, allocatable = {}, addresses = [] } = node.status ?? {}
  return {
    apiVersion: 'v1',
    kind: 'Node',
    metadata: {
      name,
      labels: Object.fromEntries(
        Object.entries(labels).filter(([key]) => role === 'master' || isKubeletLabel(key)),
      ),
      annotations,
    },
    spec: {
      taints: taints.filter(({ key }) => !conditionTaint.test(key)),
      unschedulable: unschedulable && !isCordonedByHoldfast(node),
      ...(providerID && { providerID }),
      ...(hasPlugin && podCIDR && { podCIDR, podCIDRs: podCIDRs ?? [podCIDR] }),
    },
    // A starting kubelet admits its pods against this Node. With no capacity, it would kill them all, etcd included.
    status: { capacity, allocatable, addresses },
  }
}
