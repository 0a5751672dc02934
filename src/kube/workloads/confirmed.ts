import { nodeLeasesPath } from '../../base/constants.ts'
import type { PodStatus } from '../../core/baseline/compare.ts'
import type { KubeApi } from '../api/api.ts'
import { collect } from '../api/collect.ts'
import { isReady, type Lease, type Node, type Pod } from '../api/objects.ts'
import { nameOf } from '../kubeadm/nodes.ts'
import { workloadKey } from '../scheduling/read.ts'
import { cached, ownerOf } from '../scheduling/replica.ts'
import { isActive, type ObservedWorkload, readWorkloads, statusOf } from './read.ts'

/*
 * Restored pods and workloads claim to be as ready as they were in the backup. A kubelet writes a status only if it
 * differs, so a pod's resourceVersion does not show whether its status is current. A pod therefore counts only once its
 * kubelet has been running against the restored data for long enough to correct it.
 */

/** How long a kubelet gets to correct its pods' status, after its first heartbeat. */
export const kubeletSync = { withinMs: 5_000 }

type Source = Pick<KubeApi, 'each'>

export interface Kubelets {
  /** The status of their pods is current. */
  confirmed: Set<string>
  /** They will be confirmed within `kubeletSync`. */
  syncing: string[]
  /** They have not reported since the restore, and Kubernetes has noticed. */
  unreachable: Set<string>
}

/** The revision at which each node last renewed its Lease. */
export const readHeartbeats = async (api: Source): Promise<Map<string, number>> =>
  new Map(
    await collect(api, nodeLeasesPath, ({ metadata }: Lease) => [
      [metadata?.name ?? '', Number(metadata?.resourceVersion)] as const,
    ]),
  )

/** @param restored the revision of the restored data */
export function kubeletWatch(restored: number): (api: Source) => Promise<Kubelets> {
  const firstSeenMs = new Map<string, number>()
  return async (api) => {
    const [heartbeats, nodes] = await Promise.all([
      readHeartbeats(api),
      collect(api, '/api/v1/nodes', (node: Node) => [{ name: nameOf(node), ready: isReady(node) }]),
    ])
    const nowMs = performance.now()
    const found: Kubelets = { confirmed: new Set(), syncing: [], unreachable: new Set() }
    for (const { name, ready } of nodes) {
      const hasReported = (heartbeats.get(name) ?? 0) > restored
      if (!hasReported && !ready) found.unreachable.add(name)
      if (!hasReported || !ready) continue
      const sinceMs = firstSeenMs.get(name) ?? nowMs
      firstSeenMs.set(name, sinceMs)
      if (nowMs - sinceMs >= kubeletSync.withinMs) found.confirmed.add(name)
      else found.syncing.push(name)
    }
    return found
  }
}

/** The same API, except that only the pods of confirmed nodes are listed as ready. */
export function withConfirmedPods(api: KubeApi, { confirmed }: Kubelets): KubeApi {
  function correct(pod: Pod): Pod {
    if (!isReady(pod) || confirmed.has(pod.spec?.nodeName ?? '')) return pod
    const message = 'its node is gone or not ready, or has not reported since the restore'
    return { ...pod, status: { ...pod.status, conditions: [{ type: 'Ready', status: 'False', message }] } }
  }
  return {
    ...api,
    each: (path, onObject, options) =>
      /\/pods(\?|$)/.test(path)
        ? api.each<Pod>(path, (pod) => (onObject as (pod: Pod) => void)(correct(pod)), options)
        : api.each(path, onObject, options),
  }
}

export interface CountedWorkload extends ObservedWorkload {
  /** The nodes of its pods, once for each. */
  nodes: string[]
  /** The same for the terminating pods that have been replaced. */
  vacated: string[]
}

/** Like `readWorkloads`, but counts the pods too, because a controller's status may be stale or count stale pods. */
export async function countWorkloads(api: Source): Promise<Map<string, CountedWorkload>> {
  const vacated = new Map<string, string[]>()
  const [observed, pods] = await Promise.all([
    readWorkloads(api),
    collect(api, '/api/v1/pods', (pod: Pod): { key: string; node: string; status?: PodStatus }[] => {
      const owner = ownerOf(pod)
      const place = { key: workloadKey(pod.metadata?.namespace ?? '', owner), node: pod.spec?.nodeName ?? '' }
      if (isActive(pod)) return [{ ...place, status: statusOf(pod) }]
      // A StatefulSet does not replace a pod that is still terminating.
      if (owner.kind === 'StatefulSet') return [place]
      if (pod.metadata?.deletionTimestamp) cached(vacated, place.key, () => []).push(place.node)
      return []
    }),
  ])
  const podsOf = Map.groupBy(pods, ({ key }) => key)
  return new Map(
    [...observed].map(([key, workload]): [string, CountedWorkload] => {
      const own = podsOf.get(key)
      // The name of an adopted ReplicaSet does not lead to its Deployment.
      if (!own) return [key, { ...workload, nodes: [], vacated: [] }]
      const statuses = own.flatMap(({ status }) => status ?? [])
      const ready = Math.min(workload.ready, statuses.filter((status) => status.isReady).length)
      const nodes = own.map(({ node }) => node)
      return [key, { pods: statuses, ...workload, ready, nodes, vacated: vacated.get(key) ?? [] }]
    }),
  )
}
