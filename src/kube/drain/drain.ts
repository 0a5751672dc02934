import { setTimeout as sleep } from 'node:timers/promises'
import { HoldfastError } from '../../base/errors.ts'
import type { Progress } from '../../base/events.ts'
import { KubeApiError } from '../api/api.ts'
import { matches } from '../api/label-selector.ts'
import { isReady, type Node, type PodDisruptionBudget } from '../api/objects.ts'
import { cordon } from './cordon.ts'
import {
  canSchedule,
  type DrainApi,
  evict,
  isAboutBudget,
  isPodGone,
  type LeavingPod,
  listLeavingPods,
  nameOf,
} from './pods.ts'
import { findHolds, findServedWebhooks, type ServedWebhook, serves } from './webhooks.ts'

export interface DrainOptions {
  /** Default: 15 minutes, as in kops. */
  timeoutMs?: number
  /** The machine was already unhealthy, so the drain does not wait for its node to become Ready. */
  isBroken?: boolean
  /** Ends the drain early. */
  stop?: AbortSignal
  progress: Progress
  /** Runs once the node is cordoned, before its pods are evicted. Its time does not count. */
  beforeDrain?(node: string, progress: Progress): Promise<void>
  /** For tests. */
  clock?: { nowMs(): number; sleep(ms: number): Promise<unknown> }
}

const defaultTimeoutMs = 15 * 60_000
const pollMs = 500
const refusedPauseMs = 2_000
/** A node is briefly NotReady when its kubelet or apiserver restarts. That must not bypass a PodDisruptionBudget. */
const notReadyTimeoutMs = 60_000
/** A pod that is still there this long after its grace period is stuck. */
const stuckAfterMs = 30_000
/** How long a webhook's last pod is held for another node or pod, unless the webhook must admit its replacement. */
const webhookTimeoutMs = 60_000
const maxConcurrentEvictions = 8

/** The state of a running drain. */
interface Drain {
  api: DrainApi
  node: string
  nowMs(): number
  afterCordon(): Promise<void>
  /** Listed once, because a pod that tolerates the cordon comes back as often as it is evicted. */
  pods?: { staying: LeavingPod[]; webhooks: ServedWebhook[] }
  /** Pods that are terminating, and when they count as stuck. */
  terminating: Map<LeavingPod, number>
  isBroken: boolean
  unreadySinceMs?: number
  heldSinceMs?: number
}

interface Waiting {
  reason: string
  pauseMs?: number
  /** More time would not help. */
  isFinal?: boolean
}

/**
 * Cordons a node and evicts the pods that are on it, as `kubectl drain` does. PodDisruptionBudgets are respected, and
 * pods that serve webhooks go last. It does not wait for a node that stays NotReady, or for stuck pods.
 *
 * It never force-deletes a pod: its containers may still be running, and a StatefulSet would start a second. Such pods
 * disappear with their node, once the machine is gone.
 * @throws HoldfastError `drain-not-finished`, with what it was waiting for; `interrupted`. The node stays cordoned.
 */
export async function drainNode(api: DrainApi, node: string, options: DrainOptions): Promise<void> {
  const { timeoutMs = defaultTimeoutMs, stop, progress, isBroken = false } = options
  const clock = options.clock ?? { nowMs: () => performance.now(), sleep }
  let deadline = clock.nowMs() + timeoutMs
  async function afterCordon(): Promise<void> {
    const beganMs = clock.nowMs()
    await options.beforeDrain?.(node, progress)
    deadline += clock.nowMs() - beganMs
  }
  const drain: Drain = { api, node, isBroken, nowMs: clock.nowMs, afterCordon, terminating: new Map() }
  for (;;) {
    const waiting = await advance(drain).catch((error: unknown): Waiting => {
      // For example, an apiserver has just stopped, or a webhook rejects the cordon.
      if (error instanceof KubeApiError) return { reason: error.message }
      throw error
    })
    if (!waiting) return
    progress(waiting.reason)
    if (stop?.aborted) throw interrupted(node, waiting.reason)
    if (waiting.isFinal || clock.nowMs() >= deadline) throw notFinished(node, waiting.reason)
    await clock.sleep(waiting.pauseMs ?? pollMs)
  }
}

/** One round. Returns nothing when the drain is over. */
async function advance(drain: Drain): Promise<Waiting | undefined> {
  const { api } = drain
  const node = await api.tryGet<Node>(`/api/v1/nodes/${drain.node}`)
  if (!node) return undefined
  if (isLost(drain, node)) return abandon(drain, node)
  if (!drain.pods) {
    await cordon(api, node)
    await drain.afterCordon()
    const staying = await listLeavingPods(api, drain.node)
    drain.pods = { staying, webhooks: await findServedWebhooks(api, staying) }
  }
  const { staying, webhooks } = drain.pods
  const ordinary = staying.filter((pod) => !webhooks.some((webhook) => serves(pod, webhook)))
  const holds = await findHolds(api, staying, webhooks)
  const hopeless = [...holds.values()].find(({ kind }) => kind === 'hopeless')
  if (hopeless) return { reason: hopeless.reason, pauseMs: refusedPauseMs, isFinal: hasHoldTimedOut(drain) }

  // Evict the other pods first, because their replacements need the webhooks.
  const refused = await evictAll(drain, ordinary)
  const waiting = refused ?? (await stillTerminating(drain))
  if (waiting) {
    drain.heldSinceMs = undefined
    return waiting
  }
  const isFree = (pod: LeavingPod): boolean =>
    !holds.has(pod) || (holds.get(pod)?.kind === 'courtesy' && hasHoldTimedOut(drain))
  const free = drain.pods.staying.filter(isFree)
  const [hold] = holds.values()
  if (hold && free.length === 0) return { reason: hold.reason }
  return (await evictAll(drain, free)) ?? (await stillTerminating(drain)) ?? hold
}

function hasHoldTimedOut(drain: Drain): boolean {
  drain.heldSinceMs ??= drain.nowMs()
  return drain.nowMs() - drain.heldSinceMs >= webhookTimeoutMs
}

/** Whether its kubelet cannot be expected to stop pods. */
function isLost(drain: Drain, node: Node): boolean {
  const nowMs = drain.nowMs()
  drain.unreadySinceMs = isReady(node) ? undefined : (drain.unreadySinceMs ?? nowMs)
  return (
    drain.unreadySinceMs !== undefined &&
    (drain.isBroken || nowMs - drain.unreadySinceMs >= notReadyTimeoutMs)
  )
}

/**
 * Kubernetes has removed this node's pods from their Services, so a budget has nothing left to protect. Evictions are
 * best effort here: they only let replacement pods start sooner.
 */
async function abandon(drain: Drain, node: Node): Promise<undefined> {
  const ignore = (error: unknown): void => {
    if (!(error instanceof KubeApiError)) throw error
  }
  await cordon(drain.api, node).catch(ignore)
  const pods = drain.pods?.staying ?? (await listLeavingPods(drain.api, drain.node).catch(ignore)) ?? []
  await evictAll(drain, pods).catch(ignore)
  return undefined
}

/** Returns why one of them could not be evicted. */
async function evictAll(drain: Drain, pods: readonly LeavingPod[]): Promise<Waiting | undefined> {
  const refused = new Map<LeavingPod, string>()
  for (let from = 0; from < pods.length; from += maxConcurrentEvictions) {
    const some = pods.slice(from, from + maxConcurrentEvictions)
    await Promise.all(
      some.map(async (pod) => {
        const why = await evict(drain.api, pod).catch((error: unknown) =>
          error instanceof KubeApiError ? error.message : Promise.reject(error),
        )
        if (why !== undefined) return refused.set(pod, why)
        if (drain.pods) drain.pods.staying = drain.pods.staying.filter((other) => other !== pod)
        return drain.terminating.set(pod, drain.nowMs() + pod.graceMs + stuckAfterMs)
      }),
    )
    // A webhook that is down makes each request take many seconds.
    if (some.every((pod) => refused.has(pod) && !isAboutBudget(refused.get(pod) ?? ''))) break
  }
  const pod = pods.find((one) => refused.has(one))
  if (!pod) return undefined
  const why = refused.get(pod) ?? ''
  const reason = isAboutBudget(why) ? await describeBudgets(drain.api, pod) : `${nameOf(pod)}: ${why}`
  return { reason: `${reason}${andMore(refused.size - 1)}`, pauseMs: refusedPauseMs }
}

/** Checks the pods in order and stops at the first that still exists, so that large pods are not read repeatedly. */
async function stillTerminating({ api, terminating, nowMs }: Drain): Promise<Waiting | undefined> {
  for (const [pod, stuckAtMs] of terminating) {
    if (nowMs() < stuckAtMs && !(await isPodGone(api, pod)))
      return { reason: `pods are terminating: ${nameOf(pod)}${andMore(terminating.size - 1)}` }
    terminating.delete(pod)
  }
  return undefined
}

const andMore = (count: number): string => (count > 0 ? ` (and ${count} more)` : '')

const uncordonHint = 'To keep the node, uncordon it with `holdfast update cluster`.'

const notFinished = (node: string, reason: string): HoldfastError =>
  new HoldfastError('drain-not-finished', `Pods are still on ${node}: ${reason}`, {
    remedy: `Fix the cause and rerun the command. --drain-timeout allows more time, and --cloudonly skips the drain. ${uncordonHint}`,
  })

const interrupted = (node: string, reason: string): HoldfastError =>
  new HoldfastError('interrupted', `Stopped while draining ${node}: ${reason}`, {
    remedy: `Rerun the command to resume. ${uncordonHint}`,
  })

/** Describes the PodDisruptionBudgets that block a pod's eviction. */
async function describeBudgets(api: DrainApi, pod: LeavingPod): Promise<string> {
  const [{ items }, { items: nodes }] = await Promise.all([
    api.list<PodDisruptionBudget>(`/apis/policy/v1/namespaces/${pod.namespace}/poddisruptionbudgets`),
    api.list<Node>('/api/v1/nodes'),
  ])
  const budgets = items.filter(({ spec }) => spec?.selector && matches(spec.selector, { metadata: pod }))
  const names = budgets.map(({ metadata }) => `${pod.namespace}/${metadata?.name}`).join(', ')
  const [only] = budgets
  if (!only) return `a PodDisruptionBudget protects ${nameOf(pod)}`
  if (budgets.length > 1)
    return `${nameOf(pod)} has several PodDisruptionBudgets (${names}), so Kubernetes cannot evict it`
  const { currentHealthy = 0, desiredHealthy = 0 } = only.status ?? {}
  const noPlace = canSchedule(pod, nodes) ? '' : ', and no other node can run its pods'
  // Longhorn protects the last replica of a volume, even of one whose PVC is deleted.
  const ofStorage = pod.labels['longhorn.io/component']
    ? '. It may hold the last replica of a volume, such as one in `holdfast recycle-bin list`'
    : ''
  return `PodDisruptionBudget ${names} protects ${nameOf(pod)}: it needs ${desiredHealthy} healthy and has ${currentHealthy}${noPlace}${ofStorage}`
}
