import { messageOf } from '../../base/errors.ts'
import type { Progress } from '../../base/events.ts'
import { mapLimit } from '../../base/pool.ts'
import type { Baseline, Effect } from '../../core/baseline/baseline.ts'
import { needsCanary, nextCanaryStep, type PlacedPod } from '../../core/baseline/canary.ts'
import { shrinksCluster } from '../../core/baseline/effects.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { collect } from '../../kube/api/collect.ts'
import { condition, isReady, type PersistentVolumeClaim, type Pod } from '../../kube/api/objects.ts'
import { evict, isAboutBudget, toLeavingPod } from '../../kube/drain/pods.ts'
import { workloadKey } from '../../kube/scheduling/read.ts'
import { claimsOf, ownerOf } from '../../kube/scheduling/replica.ts'
import { maxConcurrentRequests } from '../../kube/smoke-test/pods.ts'
import {
  isActive,
  type ObservedWorkload,
  readPods,
  readWorkloads,
  statusOf,
} from '../../kube/workloads/read.ts'
import { pause } from '../operation.ts'
import type { GuardContext } from './context.ts'
import type { Lagging } from './workloads.ts'

const pollMs = 500

/**
 * Moves one replica of each workload that runs only on the nodes being drained, while everything that it depends on
 * still runs.
 * @returns the workloads whose replica has not come up in time
 */
export type MoveCanaries = (node: string, effect: Effect, progress: Progress) => Promise<Lagging[]>

export function openCanaries(context: GuardContext, baseline: Pick<Baseline, 'workloads'>): MoveCanaries {
  const { operation, withApi, timeoutMs } = context
  /** The workloads of the nodes that earlier steps have drained. */
  const drained = new Map<string, Set<string>>()
  /** As `NODE WORKLOAD`. A drain calls again after an error of the API. */
  const evicted = new Set<string>()

  return async (node, effect, progress) => {
    const leaving = [...new Set([node, ...effect.takes])]
    const replicas = await withApi((api) => readReadyReplicas(api, leaving))
    const own = new Set(replicas.flatMap((one) => (one.node === node ? one.key : [])))
    const counts = Map.groupBy(replicas, ({ key }) => key)
    let deadline = performance.now() + timeoutMs

    /** @returns the workload, if it still has to be waited for */
    async function advance(api: KubeApi, key: string, workload?: ObservedWorkload): Promise<Lagging[]> {
      const before = baseline.workloads[key]
      if (!before || !workload?.selector || !needsCanary(before, workload)) return []
      const hasBegun = evicted.has(`${node} ${key}`)
      // Most workloads have replicas elsewhere, and their pods need not be listed.
      if (!hasBegun && workload.ready > (counts.get(key)?.length ?? 0)) return []
      const pods = await readPods(api, workload)
      const hadOtherNode = [...drained].some(([other, keys]) => !leaving.includes(other) && keys.has(key))
      const step = nextCanaryStep(pods.map(toPlacedPod), workload.desired, {
        node,
        leaving,
        hasBegun,
        mustFit: (hadOtherNode || before.hasRegressed || shrinksCluster(effect)) && !pods.some(followsOthers),
        nowMs: Date.now(),
      })
      if (step === 'done') return []
      const canary = pods.findLast((pod) => pod.spec?.nodeName === node && isReady(pod))
      if (step === 'evict' && canary) {
        if ((await sharesAttachment(api, canary, pods)) || !(await evictUnlessProtected(api, canary)))
          return []
        evicted.add(`${node} ${key}`)
        // A StatefulSet replaces a pod only once it has terminated.
        const graceMs = key.includes('/StatefulSet/') ? toLeavingPod(canary).graceMs : 0
        deadline = Math.max(deadline, performance.now() + graceMs + timeoutMs)
      }
      const ready = pods.filter((pod) => isReady(pod) && leaving.includes(pod.spec?.nodeName ?? '')).length
      return [{ key, workload, verdict: { state: 'short', ready, required: workload.desired } }]
    }

    let open = [...own].filter((key) => (baseline.workloads[key]?.ready ?? 0) >= 2)
    while (open.length > 0) {
      const beganMs = performance.now()
      const lagging = await withApi(async (api) => {
        const observed = await readWorkloads(api)
        const found = await mapLimit(open, maxConcurrentRequests, (key) =>
          advance(api, key, observed.get(key)),
        )
        return found.flat()
      })
      open = lagging.map(({ key }) => key)
      if (open.length === 0) break
      if (beganMs >= deadline) return lagging
      progress(`moving one replica of ${open[0]} first`)
      await pause(operation, Math.max(pollMs, performance.now() - beganMs))
    }
    drained.set(node, own)
    return []
  }
}

/** Of Deployments and StatefulSets. Operators move their pods themselves. */
async function readReadyReplicas(
  api: KubeApi,
  nodes: readonly string[],
): Promise<{ key: string; node: string }[]> {
  const found = await mapLimit(nodes, maxConcurrentRequests, (node) =>
    collect(api, `/api/v1/pods?fieldSelector=spec.nodeName%3D${node}`, (pod: Pod) => {
      const [namespace = '', owner] = [pod.metadata?.namespace, ownerOf(pod)]
      const counts = isActive(pod) && isReady(pod) && ['Deployment', 'StatefulSet'].includes(owner.kind)
      return counts ? [{ key: workloadKey(namespace, owner), node }] : []
    }),
  )
  return found.flat()
}

const toPlacedPod = (pod: Pod): PlacedPod => ({
  ...statusOf(pod),
  node: pod.spec?.nodeName,
  isUnschedulable: condition(pod, 'PodScheduled')?.status === 'False',
})

/** The pods beside which it has to run may not have moved yet. */
const followsOthers = ({ spec }: Pod): boolean =>
  !!spec?.affinity?.podAffinity?.requiredDuringSchedulingIgnoredDuringExecution?.length

/** A PodDisruptionBudget that refuses this keeps the drain from evicting the replicas too. */
const evictUnlessProtected = (api: KubeApi, pod: Pod): Promise<boolean> =>
  evict(api, toLeavingPod(pod)).then(
    () => true,
    (error: unknown) => (isAboutBudget(messageOf(error)) ? false : Promise.reject(error)),
  )

/** Replicas that share a volume which attaches to only one node have to move together. */
async function sharesAttachment(api: KubeApi, canary: Pod, pods: readonly Pod[]): Promise<boolean> {
  const shared = claimsOf(canary).filter((name) =>
    pods.some((pod) => pod !== canary && claimsOf(pod).includes(name)),
  )
  const path = `/api/v1/namespaces/${canary.metadata?.namespace}/persistentvolumeclaims`
  const claims = await Promise.all(shared.map((name) => api.tryGet<PersistentVolumeClaim>(`${path}/${name}`)))
  return claims.some((claim) => !claim?.spec?.accessModes?.some((mode) => mode.endsWith('Many')))
}
