import type { RecordedWorkload } from './baseline.ts'
import { isSteady, type PodStatus, type WorkloadStatus } from './compare.ts'

/**
 * A node can pass its tests and still be unable to run one application. So before a drain evicts all the replicas of a
 * workload, one of them, the canary, has to run on another node. Pure.
 */

export interface PlacedPod extends PodStatus {
  /** Undefined until it is scheduled. */
  node: string | undefined
  /** The scheduler has found no node for it. */
  isUnschedulable: boolean
}

export interface Move {
  /** The node that is about to be drained. */
  node: string
  /** It and the others that are drained at the same time. */
  leaving: readonly string[]
  /** The canary has been evicted. */
  hasBegun: boolean
  /** There has to be a place for it elsewhere: another node has run it during the change, or this one will not return. */
  mustFit: boolean
  nowMs: number
}

/** A workload that was unwell before, or that someone else is changing, proves nothing about other nodes. */
export const needsCanary = (before: RecordedWorkload, now: WorkloadStatus): boolean =>
  before.ready >= Math.max(2, before.desired) &&
  !before.crashing &&
  now.desired >= 2 &&
  (now.revision === before.revision || before.isOwn === true)

/** @param pods the workload's pods, except those that are terminating */
export function nextCanaryStep(
  pods: readonly PlacedPod[],
  desired: number,
  { node, leaving, hasBegun, mustFit, nowMs }: Move,
): 'evict' | 'wait' | 'done' {
  const isLeaving = (pod: PlacedPod): boolean => leaving.includes(pod.node ?? '')
  const serving = pods.filter((pod) => pod.isReady && isLeaving(pod))
  const others = pods.filter((pod) => !isLeaving(pod))
  if (serving.length === 0) return 'done'
  if (others.some((pod) => pod.isReady && isSteady(pod, nowMs))) return 'done'
  if (others.some((pod) => !pod.isUnschedulable || (hasBegun && mustFit))) return 'wait'
  // Only this node can run it, so it has to wait for the node's return.
  if (others.length > 0) return 'done'
  // The canary may also be starting on a node whose drain has yet to cordon it.
  if (hasBegun) return serving.length < desired ? 'wait' : 'done'
  return serving.length >= 2 && serving.some((pod) => pod.node === node) ? 'evict' : 'done'
}
