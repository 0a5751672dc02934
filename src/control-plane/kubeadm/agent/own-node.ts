import { ownApi } from '../../../agent/node/own-api.ts'
import type { OwnNode } from '../../../agent/node/registration.ts'
import { isKubeReason } from '../../../kube/api/api.ts'
import type { Node } from '../../../kube/api/objects.ts'
import { inKubernetes } from '../paths.ts'
import type { AgentSettings } from '../settings.ts'

/**
 * The Node of a host. kubeadm and administrators set its labels and taints through the API, so kubelet would register it
 * without them, and pods could start on a master. The agent therefore creates it as it was last.
 * @param isVoter a master that was replaced while it was away must not return as one
 */
export function hostNode({ node: name, role }: AgentSettings, isVoter: () => Promise<boolean>): OwnNode {
  const asKubelet = ownApi(inKubernetes('kubelet.conf'))
  const creator = role === 'master' ? ownApi(inKubernetes('admin.conf')) : asKubelet
  let last: Node | undefined
  return {
    pollIntervalMs: 5_000,
    async exists() {
      try {
        const found = await (await asKubelet()).tryGet<Node>(`/api/v1/nodes/${name}`)
        if (found) last = successorOf(found, role)
        return found !== undefined
      } catch {
        return undefined
      }
    },
    async prepare() {
      if (role === 'master' && !(await isVoter()))
        throw new Error('this master has no Node, and its etcd member does not vote')
      const node = last ?? successorOf({ metadata: { name } }, role)
      try {
        await (await creator()).create(`/api/v1/nodes${last ? '' : '?dryRun=All'}`, node)
        return true
      } catch (error) {
        if (isKubeReason(error, 'AlreadyExists')) return false
        throw error
      }
    },
  }
}

/** The admission plugin NodeRestriction lets kubelet set only a few labels of these domains. It adds those itself. */
const restricted = /^([^/]+\.)?(kubernetes|k8s)\.io\//
/** Controllers set these according to the node's conditions. */
const conditionTaint = /^node\.(cloudprovider\.)?kubernetes\.io\//
/** `kubeadm upgrade` needs it before Kubernetes 1.34. */
const criSocket = 'kubeadm.alpha.kubernetes.io/cri-socket'

/** What a new Node keeps of a deleted one. Another node may have got its pods' range meanwhile. Pure. */
export function successorOf({ metadata = {}, spec = {} }: Node, role: AgentSettings['role']): Node {
  const { name = '', labels = {}, annotations = {} } = metadata
  const { taints = [], unschedulable = false } = spec
  return {
    apiVersion: 'v1',
    kind: 'Node',
    metadata: {
      name,
      labels: Object.fromEntries(
        Object.entries(labels).filter(([key]) => role === 'master' || !restricted.test(key)),
      ),
      annotations: Object.fromEntries(Object.entries(annotations).filter(([key]) => key === criSocket)),
    },
    spec: { taints: taints.filter(({ key }) => !conditionTaint.test(key)), unschedulable },
  }
}
