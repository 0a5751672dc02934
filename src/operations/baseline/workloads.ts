import { mapLimit } from '../../base/pool.ts'
import type { Baseline, RecordedWorkload } from '../../core/baseline/baseline.ts'
import { compareWorkload, type Verdict } from '../../core/baseline/compare.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { collect } from '../../kube/api/collect.ts'
import { matches } from '../../kube/api/label-selector.ts'
import { isReady, type Node } from '../../kube/api/objects.ts'
import { shortenMessage } from '../../kube/smoke-test/findings.ts'
import { maxConcurrentRequests } from '../../kube/smoke-test/pods.ts'
import { causeOf, type KubeEvent, warningOf, whyPodUnready } from '../../kube/workloads/causes.ts'
import { readOwner } from '../../kube/workloads/owners.ts'
import {
  type ObservedWorkload,
  ofPods,
  readPods,
  readWorkloads,
  statusOf,
} from '../../kube/workloads/read.ts'

/** Beyond these, a workload is judged by its controller's status alone. */
const podLists = { most: 100, replicas: 200 }

export interface Lagging {
  key: string
  workload: ObservedWorkload
  verdict: Verdict
}

export interface Explained {
  key: string
  /** What is wrong with it, and why. */
  text: string
  /** The nodes on which its pods fail. */
  nodes: string[]
}

/** Compares the workloads of one change with its baseline. */
export interface WorkloadComparer {
  /**
   * Reads the workloads once.
   * @param recovered those that have been fine since the last step. It adds to them, and reads them only once more, after all have recovered
   */
  poll(
    api: KubeApi,
    baseline: Pick<Baseline, 'workloads'>,
    recovered: Set<string>,
    awaitsRollouts: boolean,
  ): Promise<Lagging[]>
  /** The workloads that someone else has deleted or redeployed, and daemons that have no node left, as of the last poll. */
  readonly foreign: Map<string, 'deleted' | 'redeployed' | 'without a node'>
  /** How many pods of Holdfast's own workloads have been updated so far. */
  updatedPods(): number
}

/** @param seen the workloads as the baseline was taken, whose pods need no second look until their status changes */
export function openComparer(
  seen: ReadonlyMap<string, ObservedWorkload>,
  read: typeof readWorkloads = readWorkloads,
): WorkloadComparer {
  const versions = new Map([...seen].map(([key, { version }]) => [key, version]))
  const foreign: WorkloadComparer['foreign'] = new Map()
  const updated = new Map<string, number>()
  const rechecked = new WeakSet<Set<string>>()

  const readOnce: WorkloadComparer['poll'] = async (api, baseline, recovered, awaitsRollouts) => {
    const observed = await read(api)
    const open = Object.entries(baseline.workloads).filter(([key]) => !recovered.has(key))
    const touched = open.flatMap(([key, { crashing }]) => {
      const now = observed.get(key)
      const isDue = now?.selector && (crashing || now.version !== versions.get(key))
      return isDue && now.desired <= podLists.replicas ? [now] : []
    })
    await mapLimit(touched.slice(0, podLists.most), maxConcurrentRequests, async (one) => {
      one.pods = (await readPods(api, one)).map(statusOf)
    })
    await mapLimit(open, maxConcurrentRequests, ([key, before]) => addMissingPods(api, observed, key, before))
    const orphans = await readOrphans(api, observed)
    const nowMs = Date.now()
    return open.flatMap(([key, before]): Lagging[] => {
      const workload = observed.get(key)
      const verdict = compareWorkload(before, workload, { nowMs, awaitsRollouts })
      const { state } = verdict
      foreign.delete(key)
      if (!workload) {
        if (!before.isOwn) foreign.set(key, 'deleted')
        return []
      }
      if (orphans.has(key)) {
        if (before.ready > 0) foreign.set(key, 'without a node')
        return []
      }
      const { revision, desired, ready, isRollingOut, version } = workload
      if (before.isOwn && revision !== before.revision)
        updated.set(key, Math.max(updated.get(key) ?? 0, workload.updated))
      if (state === 'redeployed') {
        // Once someone else's rollout has succeeded, the next steps must not break it.
        if (isRollingOut) foreign.set(key, state)
        else baseline.workloads[key] = { ...before, revision, desired, ready }
        return []
      }
      if (state !== 'fine') return [{ key, workload, verdict }]
      if (key.includes('/DaemonSet/') && desired === 0 && before.ready > 0) foreign.set(key, 'without a node')
      recovered.add(key)
      versions.set(key, version)
      return []
    })
  }

  return {
    foreign,
    updatedPods: () => [...updated.values()].reduce((sum, count) => sum + count, 0),
    async poll(api, baseline, recovered, awaitsRollouts) {
      const hasWaited = recovered.size > 0
      const lagging = await readOnce(api, baseline, recovered, awaitsRollouts)
      if (lagging.length > 0 || !hasWaited || rechecked.has(recovered)) return lagging
      // A workload that was fine at first may have failed while others were awaited.
      rechecked.add(recovered)
      recovered.clear()
      return readOnce(api, baseline, recovered, awaitsRollouts)
    },
  }
}

/** The storage daemons whose node has left the cluster. Its removal needed `--delete-data`, and they can never start again. */
async function readOrphans(
  api: KubeApi,
  observed: ReadonlyMap<string, ObservedWorkload>,
): Promise<Set<string>> {
  const down = [...observed].filter(([, { servedNode, ready }]) => servedNode && ready === 0)
  if (down.length === 0) return new Set()
  const nodes = await collect(api, '/api/v1/nodes', ({ metadata }: Node) => [
    { metadata: { labels: metadata?.labels ?? {} } },
  ])
  return new Set(
    down.flatMap(([key, { servedNode: matchLabels = {} }]) =>
      nodes.some((node) => matches({ matchLabels }, node)) ? [] : key,
    ),
  )
}

/** Evicted pods that an operator has not recreated are still desired, unless its resource is gone or says otherwise. */
async function addMissingPods(
  api: KubeApi,
  observed: Map<string, ObservedWorkload>,
  key: string,
  { apiVersion, desired }: RecordedWorkload,
): Promise<void> {
  const counted = observed.get(key)
  if (!apiVersion || (counted?.desired ?? 0) >= desired) return
  const owner = await readOwner(api, apiVersion, key)
  if (!owner) return void observed.delete(key)
  const [namespace = ''] = key.split('/')
  observed.set(key, { ...(counted ?? ofPods(namespace, owner.uid, [])), desired: owner.replicas ?? desired })
}

export function describeLag({ key, verdict, workload }: Lagging): string {
  if (!('required' in verdict)) return `${key} has ${workload.updated} of ${workload.desired} pods updated`
  const how = verdict.state === 'short' ? 'ready' : 'that stay ready'
  return `${key} has ${verdict.ready} of ${verdict.required} replicas ${how}`
}

/** Adds the cause, if the API tells it. */
export async function explain(api: KubeApi, lagging: Lagging): Promise<Explained> {
  const { key, workload } = lagging
  const pods = await readPods(api, workload).catch(() => [])
  const failing = pods.filter((pod) => !isReady(pod) || statusOf(pod).steadyAtMs > Date.now())
  const [pod] = failing
  const uid = pod?.metadata?.uid ?? workload.uid
  // Events are stored in a separate etcd, which may be down.
  const { items: events } = await api
    .list<KubeEvent>(
      `/api/v1/namespaces/${workload.namespace}/events?fieldSelector=involvedObject.uid%3D${uid}`,
    )
    .catch(() => ({ items: [] }))
  const where = pod && `pod ${pod.metadata?.name}${pod.spec?.nodeName ? ` on ${pod.spec.nodeName}` : ''}`
  const cause = pod
    ? `${where}: ${isReady(pod) ? 'it keeps restarting' : whyPodUnready(pod, events).reason}`
    : (causeOf(workload.failure) ?? warningOf({ metadata: { uid } }, events))?.reason
  return {
    key,
    text: `${describeLag(lagging)}${cause ? `: ${shortenMessage(cause)}` : ''}`,
    nodes: failing.flatMap(({ spec }) => spec?.nodeName ?? []),
  }
}
