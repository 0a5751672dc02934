import { connect } from 'node:net'
import type { PowerHost } from '../../../core/healing/power-watch.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import { condition, type Node, type Pod, type Taint } from '../../../kube/api/objects.ts'
import { tolerates } from '../../../kube/drain/pods.ts'
import { addressOfType, nameOf, nodePath } from '../../../kube/kubeadm/nodes.ts'

/**
 * Makes Kubernetes delete the node's pods and detach its volumes without kubelet. Kubernetes reads only the key, so the
 * value records who added the taint. See https://kubernetes.io/docs/concepts/cluster-administration/node-shutdown/.
 */
const outOfService = {
  key: 'node.kubernetes.io/out-of-service',
  value: 'holdfast',
  effect: 'NoExecute',
} as const

/** Annotates a Node whose kubelet or containerd an operator has stopped. It counts as a cordon. */
const stoppedMark = 'holdfast.dev/stopped'
const isStopped = (node: Node): boolean => node.metadata?.annotations?.[stoppedMark] !== undefined

const isOurs = ({ key, value }: Taint): boolean => key === outOfService.key && value === outOfService.value

/** The Node fields that fencing needs. */
export interface PowerNode extends Pick<PowerHost, 'name' | 'node' | 'isCordoned' | 'taint'> {
  kubelet: { host: string; port: number } | undefined
  hasVolumes: boolean
  bootId: string
}

function summaryOf(node: Node): PowerNode {
  const taints = (node.spec?.taints ?? []).filter(({ key }) => key === outOfService.key)
  const host = addressOfType(node, 'InternalIP')
  return {
    name: nameOf(node),
    node: condition(node, 'Ready')?.status === 'Unknown' ? 'silent' : 'reporting',
    isCordoned: node.spec?.unschedulable || isStopped(node),
    taint: taints.some(isOurs) ? 'ours' : taints.length > 0 ? 'foreign' : 'none',
    kubelet: host ? { host, port: node.status?.daemonEndpoints?.kubeletEndpoint?.Port || 10250 } : undefined,
    hasVolumes: (node.status?.volumesAttached ?? []).length > 0,
    bootId: node.status?.nodeInfo?.bootID ?? '',
  }
}

export async function markStopped(api: KubeApi, name: string, stopped: boolean): Promise<void> {
  if (isStopped(await api.get<Node>(nodePath(name))) === stopped) return
  await api.patch(nodePath(name), { metadata: { annotations: { [stoppedMark]: stopped ? 'true' : null } } })
}

export const readPowerNode = async (api: KubeApi, name: string): Promise<PowerNode> =>
  summaryOf(await api.get<Node>(nodePath(name)))

/** Holds only one full Node in memory at a time. */
export async function listPowerNodes(api: KubeApi): Promise<PowerNode[]> {
  const nodes: PowerNode[] = []
  await api.each<Node>('/api/v1/nodes', (node) => nodes.push(summaryOf(node)))
  return nodes
}

const probeTimeoutMs = 2_000

/**
 * A hung host's kernel may still accept connections, so only a response counts. Go servers reply to plain HTTP on a
 * TLS port with an error, which needs no keys and almost no memory here.
 */
export const kubeletAnswers = ({ kubelet }: PowerNode): Promise<boolean> =>
  new Promise((resolve) => {
    if (!kubelet) return resolve(false)
    const socket = connect({ ...kubelet, signal: AbortSignal.timeout(probeTimeoutMs) })
    socket.on('error', () => {}).on('close', () => resolve(socket.bytesRead > 0))
    socket.on('data', () => socket.destroy()).write('GET / HTTP/1.0\r\n\r\n')
  })

/** Whether pods or volumes that the taint releases are still on the node. */
export async function hasWorkloads(api: KubeApi, { name, hasVolumes }: PowerNode): Promise<boolean> {
  let found = hasVolumes
  await api.each<Pod>(`/api/v1/pods?fieldSelector=spec.nodeName%3D${name}`, ({ metadata, spec }) => {
    // Only a finalizer can keep a force-deleted pod.
    found ||= metadata?.deletionTimestamp
      ? metadata.deletionGracePeriodSeconds !== 0
      : !tolerates(spec?.tolerations ?? [], outOfService)
  })
  return found
}

/**
 * Adds or removes Holdfast's taint, unless the node's state has changed since the decision.
 * @returns whether it did
 * @throws KubeApiError `Conflict` if the Node is updated concurrently
 */
export async function setOutOfService(api: KubeApi, name: string, isOut: boolean): Promise<boolean> {
  const present = await api.get<Node>(nodePath(name))
  const { node, taint } = summaryOf(present)
  if (isOut ? node !== 'silent' || taint !== 'none' : taint !== 'ours') return false
  const others = (present.spec?.taints ?? []).filter((one) => !isOurs(one))
  await api.patch(nodePath(name), {
    metadata: { resourceVersion: present.metadata?.resourceVersion },
    spec: { taints: isOut ? [...others, outOfService] : others },
  })
  return true
}
