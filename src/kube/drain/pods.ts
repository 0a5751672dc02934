import { isKubeReason, type KubeApi } from '../api/api.ts'
import { isReady, type Node, type Pod, type PodSpec, type Taint } from '../api/objects.ts'

/** The requests that a drain makes. */
export type DrainApi = Pick<KubeApi, 'tryGet' | 'list' | 'patch' | 'create'>

/** The fields of a pod that a drain needs. The whole object can be a megabyte. */
export interface LeavingPod {
  name: string
  namespace: string
  uid: string
  labels: Record<string, string>
  tolerations: NonNullable<PodSpec['tolerations']>
  graceMs: number
  isTerminating: boolean
}

const pageSize = 20
const defaultGraceSeconds = 30
const mirror = 'kubernetes.io/config.mirror'

export const nameOf = ({ namespace, name }: LeavingPod): string => `${namespace}/${name}`
export const pathOf = ({ namespace, name }: LeavingPod): string =>
  `/api/v1/namespaces/${namespace}/pods/${name}`

/** The pods to evict from a node. Skips DaemonSet pods and static pods. */
export async function listLeavingPods(api: DrainApi, node: string): Promise<LeavingPod[]> {
  const pods: LeavingPod[] = []
  const query = new URLSearchParams({ fieldSelector: `spec.nodeName=${node}`, limit: String(pageSize) })
  for (;;) {
    const { items, next } = await api.list<Pod>(`/api/v1/pods?${query}`)
    pods.push(...items.filter(needsEviction).map(toLeavingPod))
    if (next === undefined) return pods
    query.set('continue', next)
  }
}

/** @throws KubeApiError if the eviction is rejected */
export async function evict(api: DrainApi, pod: LeavingPod): Promise<void> {
  const { name, namespace, uid, isTerminating } = pod
  if (isTerminating) return
  try {
    await api.create(`${pathOf(pod)}/eviction`, {
      apiVersion: 'policy/v1',
      kind: 'Eviction',
      metadata: { name, namespace },
      // A StatefulSet's replacement pod has the same name, on another node.
      deleteOptions: { preconditions: { uid } },
    })
  } catch (error) {
    // The apiserver checks the budget before the UID precondition.
    const isGone = isKubeReason(error, 'NotFound') || (await isPodGone(api, pod).catch(() => false))
    if (!isGone) throw error
  }
}

/** The apiserver uses both spellings. The status is not enough, because other limits also return 429. */
export const isAboutBudget = (message: string): boolean => /disruption ?budget/i.test(message)

/** Whether the pod has terminated. A new pod may have taken its name. */
export async function isPodGone(api: DrainApi, pod: LeavingPod): Promise<boolean> {
  const found = await api.tryGet<Pod>(pathOf(pod))
  return !found || found.metadata?.uid !== pod.uid || hasEnded(found)
}

/** Finalizers can keep a Pod object after kubelet has stopped the pod and set its grace period to zero. */
const hasEnded = ({ metadata, status }: Pod): boolean =>
  ['Succeeded', 'Failed'].includes(status?.phase ?? '') || metadata?.deletionGracePeriodSeconds === 0

const needsEviction = (pod: Pod): boolean =>
  !(mirror in (pod.metadata?.annotations ?? {})) &&
  !pod.metadata?.ownerReferences?.some(({ kind }) => kind === 'DaemonSet') &&
  !hasEnded(pod)

export const toLeavingPod = ({ metadata, spec }: Pod): LeavingPod => ({
  name: metadata?.name ?? '',
  namespace: metadata?.namespace ?? '',
  uid: metadata?.uid ?? '',
  labels: metadata?.labels ?? {},
  tolerations: spec?.tolerations ?? [],
  graceMs:
    1000 *
    (metadata?.deletionGracePeriodSeconds ?? spec?.terminationGracePeriodSeconds ?? defaultGraceSeconds),
  isTerminating: metadata?.deletionTimestamp !== undefined,
})

export const isSchedulable = (node: Node): boolean => !node.spec?.unschedulable && isReady(node)

export const tolerates = (tolerations: LeavingPod['tolerations'], taint: Taint): boolean =>
  tolerations.some(
    ({ key, operator, value = '', effect }) =>
      (!effect || effect === taint.effect) &&
      (!key || key === taint.key) &&
      (operator === 'Exists' || value === (taint.value ?? '')),
  )

/** Whether the pod could run on one of these nodes. Checks taints, but no other scheduling constraints. */
export const canSchedule = ({ tolerations }: LeavingPod, nodes: readonly Node[]): boolean =>
  nodes.some(
    (node) =>
      isSchedulable(node) &&
      (node.spec?.taints ?? []).every(
        (taint) => taint.effect === 'PreferNoSchedule' || tolerates(tolerations, taint),
      ),
  )
