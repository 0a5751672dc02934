import type { Machine } from '../../core/inventory.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { controlPlaneTaint } from '../../kube/api/master-taint.ts'
import type { Node, Taint } from '../../kube/api/objects.ts'
import { masterLabel } from '../../kube/kubeadm/nodes.ts'
import type { NodeNetwork } from '../../kube/network/pod-network.ts'
import { parseIpv4 } from '../../spec/cidr.ts'
import { type Objects, watchObjects } from '../object-watch.ts'
import { briefConditions } from './node-conditions.ts'

/** Label of every node that Holdfast created; its value is the instance group. */
export const groupLabel = 'holdfast.dev/group'

/** The nodes of the cluster, by name; undefined before the first list. */
export function watchNodes(
  api: () => Promise<KubeApi>,
  onChange: () => void,
  reportWaiting: (reason: string | undefined) => void,
): () => Objects<Node> | undefined {
  return watchObjects<Node>(api, '/api/v1/nodes', {
    essence: trimNode,
    onChange,
    reportWaiting: (reason) => reportWaiting(reason && `nodes: ${reason}`),
  })
}

/** The fields of a node that are used. Each is bounded, because a Node can be as large as any object. */
export const trimNode = ({ metadata, spec, status }: Node): Node => ({
  metadata: {
    labels: {
      [groupLabel]: metadata?.labels?.[groupLabel] ?? '',
      ...(metadata?.labels?.[masterLabel] !== undefined && { [masterLabel]: '' }),
    },
    name: metadata?.name ?? '',
    uid: metadata?.uid ?? '',
  },
  spec: {
    podCIDR: spec?.podCIDR ?? '',
    ...(spec?.unschedulable ? { unschedulable: true } : {}),
    taints: [
      ...(spec?.taints ?? []).filter(({ key }) => key === controlPlaneTaint.key).slice(0, 1),
      ...(spec?.taints ?? []).filter(isConditionTaint).slice(0, 1),
    ],
  },
  status: {
    addresses: (status?.addresses ?? [])
      .filter(({ type, address }) => type === 'InternalIP' && parseIpv4(address) !== undefined)
      .slice(0, 1),
    conditions: briefConditions(status?.conditions),
  },
})

/** Kubernetes sets these taints while a node is not Ready. */
export const isConditionTaint = ({ key, effect }: Taint): boolean =>
  effect === 'NoSchedule' && ['node.kubernetes.io/not-ready', 'node.kubernetes.io/unreachable'].includes(key)

/** True if the kubelet has stopped posting node status. */
export const isNodeUnreachable = (node: Node | undefined): boolean =>
  node?.status?.conditions?.some(({ type, status }) => type === 'Ready' && status === 'Unknown') ?? false

export function networkOf(node: Node): NodeNetwork {
  const internal = node.status?.addresses?.find(({ type }) => type === 'InternalIP')
  return {
    name: node.metadata?.name ?? '',
    uid: node.metadata?.uid ?? '',
    address: internal?.address ?? '',
    podCidr: node.spec?.podCIDR ?? '',
  }
}

/**
 * Finds nodes whose machines the cloud no longer lists. These machines are terminated, and their names are never used
 * again. Machines that are booting, hanging or could not be stopped are still listed. Nodes without our label were
 * added by someone else, who has to delete them.
 * @param machines must be read after `nodes`: a machine is listed before it becomes a node.
 */
export const deadNodes = (
  nodes: ReadonlyMap<string, Node>,
  machines: readonly Pick<Machine, 'id'>[],
): string[] => {
  const listed = new Set(machines.map(({ id }) => id))
  return [...nodes].flatMap(([name, { metadata }]) =>
    listed.has(name) || !metadata?.labels?.[groupLabel] ? [] : [name],
  )
}
