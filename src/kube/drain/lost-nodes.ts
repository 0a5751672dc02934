import { messageOf } from '../../base/errors.ts'
import { untilClear } from '../../base/until.ts'
import type { KubeApi } from '../api/api.ts'
import { collect } from '../api/collect.ts'
import { condition, type Node, type Pod } from '../api/objects.ts'
import { nodePath } from '../kubeadm/nodes.ts'
import { tolerationSeconds } from '../scheduling/filters.ts'
import { replicaOf } from '../scheduling/replica.ts'
import { controllerOf } from '../workloads/read.ts'
import { type LeavingPod, nameOf, pathOf, toLeavingPod } from './pods.ts'

/*
 * Kubernetes evicts a lost node's pods after five minutes, and never those that tolerate every taint, as Calico's Typha
 * and operator do. Deleting the Node would free them, but it also deletes PVCs and lets a StatefulSet run a pod twice,
 * so only `host gone` does that.
 */

type Api = Pick<KubeApi, 'each' | 'tryGet' | 'patch' | 'delete'>

export const replacedWithin = { timeoutMs: 60_000, everyMs: 500 }

interface StatelessPod extends LeavingPod {
  owner: string | undefined
  node: string
  isNeverEvicted: boolean
}

/** Any other type may keep data, and get two writers. A `hostPath` counts only if the pod writes to it. */
const statelessVolumes = ['configMap', 'downwardAPI', 'emptyDir', 'hostPath', 'image', 'projected', 'secret']

/** The pod, if it belongs to a ReplicaSet and keeps no data. Pure. */
function statelessIn(pod: Pod): StatelessPod[] {
  const [replica, controller] = [replicaOf(pod, new Map()), controllerOf(pod)]
  const hasStorage = pod.spec?.volumes?.some((volume) => !statelessVolumes.some((type) => type in volume))
  if (controller?.kind !== 'ReplicaSet' || hasStorage || replica.rules.hasHostPath) return []
  const isNeverEvicted = tolerationSeconds(replica) === Infinity
  return [{ ...toLeavingPod(pod), owner: controller.uid, node: replica.node, isNeverEvicted }]
}

/** The pods on lost nodes that would never leave, or that have no replica on another node. Pure. */
function toReplace(pods: readonly StatelessPod[], lost: readonly string[]): StatelessPod[] {
  const served = new Set(pods.flatMap(({ owner, node }) => (node && !lost.includes(node) ? [owner] : [])))
  return pods.filter((pod) => lost.includes(pod.node) && (pod.isNeverEvicted || !served.has(pod.owner)))
}

/** The controller of each pod that the scheduler has placed, or has found no room for. */
const readPlaced = (api: Api): Promise<(string | undefined)[]> =>
  collect(api, '/api/v1/pods', (pod: Pod) =>
    pod.spec?.nodeName || condition(pod, 'PodScheduled') ? [controllerOf(pod)?.uid] : [],
  )

/**
 * Replaces the stateless pods on these nodes that cannot wait for Kubernetes. Safe to rerun.
 * @returns their names
 * @throws Error if a pod cannot be deleted or its replacement does not appear, after handling the others
 */
export async function leaveLostNodes(api: Api, names: readonly string[]): Promise<string[]> {
  const nodes = (await Promise.all(names.map((name) => api.tryGet<Node>(nodePath(name))))).flatMap(
    (node) => node ?? [],
  )
  const stuck = toReplace(await collect(api, '/api/v1/pods', statelessIn), names)
  const setRoom = (room: (node: Node) => unknown): Promise<unknown> =>
    Promise.all(
      nodes.map((node) =>
        api.patch(`${nodePath(node.metadata?.name ?? '')}/status`, {
          status: { allocatable: { pods: room(node) } },
        }),
      ),
    )
  try {
    if (stuck.length === 0) return []
    const before = await readPlaced(api)
    // A lost node looks ready at first, and no taint keeps all replacements away. A full node does.
    await setRoom(() => '0')
    const refusals: string[] = []
    // A budget cannot protect a pod that no longer runs, so this is not an eviction.
    for (const pod of stuck)
      await api
        .delete(pathOf(pod), { preconditions: { uid: pod.uid } })
        .catch((error: unknown) => refusals.push(`${nameOf(pod)} was not deleted: ${messageOf(error)}`))
    const missing = await untilClear(async () => {
      const now = await readPlaced(api)
      const count = (placed: typeof now, owner: string | undefined): number =>
        placed.filter((one) => one === owner).length
      const first = stuck.find(({ owner }) => count(now, owner) < count(before, owner))
      return first && nameOf(first)
    }, replacedWithin)
    if (refusals[0]) throw new Error(refusals[0])
    if (missing) throw new Error(`${missing} was deleted, but has no replacement yet`)
    return stuck.map(nameOf)
  } finally {
    // A kubelet that returns would reject its own pods before it corrects this.
    await setRoom(({ status }) => status?.capacity?.['pods'])
  }
}
