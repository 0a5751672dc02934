import { messageOf } from '../../base/errors.ts'
import { mapLimit } from '../../base/pool.ts'
import { until } from '../../base/until.ts'
import { isNamespaceUnprepared } from '../api/admission.ts'
import type { KubeApi } from '../api/api.ts'
import type { KubeEvent, Namespace, Pod } from '../api/objects.ts'
import { evaluatePod, type PodFinding } from './causes.ts'
import { failure, refusal, shortenMessage, warning } from './findings.ts'
import { pathOf } from './namespaces.ts'
import type { SmokeTestNode } from './nodes.ts'
import { smokeTestPod } from './objects.ts'

export interface SmokeTestContext {
  api: KubeApi
  namespace: Namespace
  /** The name of this run's objects. */
  run: string
  /** Undefined if it could not be created. */
  priorityClass?: string | undefined
  /** Cancels all waits. */
  signal?: AbortSignal
}

/** One node's test pod. */
export interface PodStart {
  node: SmokeTestNode
  /** An index into `node.images`. */
  image: number
  /** Undefined until it is created. */
  pod?: Pod | undefined
  finding: PodFinding
}

/** On existing hosts, each connection is an SSH session. */
export const maxConcurrentRequests = 4
export const pollMs = 200

/** This apiserver may not have seen the new PriorityClass yet. */
const isUnprepared = (message: string): boolean =>
  isNamespaceUnprepared(message) || message.includes('no PriorityClass with name')

export const hasBusybox = ({ node, image }: PodStart): boolean => node.images[image]?.hasBusybox === true

/** Starts a pod on each node, with the first of its images that works. */
export async function startPods(
  { api, namespace, run, priorityClass, signal }: SmokeTestContext,
  nodes: readonly SmokeTestNode[],
  { timeoutMs, skipsScheduler }: { timeoutMs: number; skipsScheduler: boolean },
): Promise<PodStart[]> {
  const path = `${pathOf(namespace)}/pods`
  const unborn = (reason: string): PodFinding => ({ ...failure(reason), isPending: true })
  const starts = nodes.map((node): PodStart => ({ node, image: 0, finding: unborn('timed out') }))
  const open = (): PodStart[] => starts.filter(({ finding }) => finding.isPending)

  async function create(start: PodStart): Promise<void> {
    const { node } = start
    const image = node.images[start.image]
    if (!image) return
    const name = `${run}-${starts.indexOf(start)}-${start.image}`
    try {
      const pod = smokeTestPod({ name, run, namespace, priorityClass, node, image, skipsScheduler })
      // With `AlwaysPullImages`, a node would run whatever a registry has under that name.
      const admitted = await api.create<Pod>(`${path}?dryRun=All`, pod)
      const policy = admitted.spec?.containers.find((one) => one.name === 'trial')?.imagePullPolicy
      if (policy === 'Never' || image.pullPolicy) start.pod = await api.create<Pod>(path, pod)
      else start.finding = warning(`a policy would make the pod pull its image (imagePullPolicy: ${policy})`)
    } catch (error) {
      const found = isUnprepared(messageOf(error))
        ? unborn(
            `kube-controller-manager has not initialized the namespace: ${shortenMessage(messageOf(error))}`,
          )
        : refusal('creating a pod', error)
      // Normalize the pod name, so that nodes with the same reason are grouped.
      start.finding = { ...found, reason: found.reason.replaceAll(name, 'trial') }
    }
  }

  async function observe(start: PodStart, pods: readonly Pod[]): Promise<void> {
    const name = start.pod?.metadata?.name
    if (name === undefined) return
    start.pod = pods.find(({ metadata }) => metadata?.name === name)
    start.finding = evaluatePod(start.pod)
    if (!start.finding.needsOtherImage || start.image + 1 >= start.node.images.length) return
    Object.assign(start, { image: start.image + 1, pod: undefined })
    // Keep the warning, because a timeout at this point is not the cluster's fault.
    start.finding = { ...start.finding, isPending: true }
    await api.delete(`${path}/${name}`).catch(() => {})
  }

  const isDecided = async (isLast: boolean): Promise<boolean> => {
    if (!isLast)
      await mapLimit(
        open().filter(({ pod }) => !pod),
        maxConcurrentRequests,
        create,
      )
    const listed = await api
      .list<Pod>(path)
      .catch((error: unknown) => (isLast ? Promise.reject(error) : undefined))
    if (listed) for (const start of open()) await observe(start, listed.items)
    return open().length === 0 || signal?.aborted === true
  }
  await until(isDecided, { timeoutMs, everyMs: pollMs })

  const waiting = open().filter(({ pod }) => pod)
  if (waiting.length === 0) return starts
  // Events are stored in a separate etcd, which may be down.
  const events = await api.list<KubeEvent>(`${pathOf(namespace)}/events`).catch(() => undefined)
  for (const start of waiting) {
    const own = events?.items.filter(
      ({ involvedObject }) => involvedObject.name === start.pod?.metadata?.name,
    )
    start.finding = evaluatePod(start.pod, own)
  }
  return starts
}
