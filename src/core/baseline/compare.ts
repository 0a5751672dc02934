import { type Baseline, type NodeTest, type RecordedWorkload, testsDueOn } from './baseline.ts'

/** Decides what counts as a regression. Pure. */

export interface WorkloadStatus extends Pick<RecordedWorkload, 'revision' | 'desired' | 'ready'> {
  /** Its controller has yet to replace some pods. */
  isRollingOut: boolean
  /** Undefined if only the controller's status was read. */
  pods?: readonly PodStatus[] | undefined
}

export interface PodStatus {
  isReady: boolean
  /** A container runs, or has run. */
  hasStarted: boolean
  /** From then on, it has run long enough to be trusted. By its node's clock. */
  steadyAtMs: number
}

/** Without a readiness probe, a container that crashes at start-up is Ready for a moment. */
export const steadyAfterMs = { start: 10_000, crash: 30_000 } as const

export type Verdict =
  | { state: 'fine' | 'deleted' | 'redeployed' | 'rolling-out' }
  | { state: 'short' | 'unsteady'; ready: number; required: number }

/** A node whose clock is ahead delays this by no more than a crash would. */
export const isSteady = ({ steadyAtMs }: PodStatus, nowMs: number): boolean =>
  steadyAtMs <= nowMs || steadyAtMs - nowMs > steadyAfterMs.crash

/** @param awaitsRollouts Holdfast's own rollouts have to finish */
export function compareWorkload(
  before: RecordedWorkload,
  now: WorkloadStatus | undefined,
  { nowMs, awaitsRollouts }: { nowMs: number; awaitsRollouts: boolean },
): Verdict {
  if (!now) return { state: 'deleted' }
  const isRedeployed = now.revision !== before.revision
  if (isRedeployed && !before.isOwn && !before.hasRegressed) return { state: 'redeployed' }
  // An autoscaler may remove replicas, and those that were missing before may stay missing.
  const missing = Math.max(0, before.desired - before.ready)
  const required = Math.min(before.ready, now.desired, Math.max(1, now.desired - missing))
  // As many pods as crashed before may go on crashing, but they still have to be scheduled and start.
  const count = (works: (pod: PodStatus) => boolean): number | undefined =>
    now.pods &&
    now.pods.filter(works).length +
      Math.min(before.crashing ?? 0, now.pods.filter((pod) => pod.hasStarted && !works(pod)).length)
  const ready = (before.crashing ? count(({ isReady }) => isReady) : undefined) ?? now.ready
  if (ready < required) return { state: 'short', ready, required }
  const steady = count((pod) => pod.isReady && isSteady(pod, nowMs)) ?? ready
  if (steady < required) return { state: 'unsteady', ready: steady, required }
  return {
    state: awaitsRollouts && isRedeployed && now.isRollingOut && missing === 0 ? 'rolling-out' : 'fine',
  }
}

export interface NodeResult {
  /** False if no pod could be created, which says nothing about the node. */
  hadPod: boolean
  tests: Record<NodeTest, { result: 'passed' | 'warning' | 'failed'; reason: string }>
}

export interface NodeFailure {
  node: string
  test: NodeTest
  reason: string
}

/** The tests with this result that had passed before. */
export function resultsDue(
  baseline: Pick<Baseline, 'passed'>,
  results: ReadonlyMap<string, NodeResult>,
  wanted: 'warning' | 'failed',
): NodeFailure[] {
  // Other nodes cannot reach one whose network was broken before either.
  const isCutOff = [...results].some(
    ([node, { tests }]) =>
      tests.network.result === 'failed' && !testsDueOn(baseline, node).includes('network'),
  )
  return [...results].flatMap(([node, { tests }]) =>
    testsDueOn(baseline, node)
      .filter((test) => tests[test].result === wanted && !(isCutOff && test === 'network'))
      .map((test) => ({ node, test, reason: tests[test].reason })),
  )
}

/**
 * The failures that keep a node cordoned. The others may come from the cordon itself, because the only pod of a webhook
 * or of the cluster's DNS may be waiting for this node.
 */
export function ownFailures(
  node: string,
  failures: readonly NodeFailure[],
  results: ReadonlyMap<string, NodeResult>,
): NodeFailure[] {
  const isShared = (test: NodeTest): boolean =>
    [...results].some(([other, { tests }]) => other !== node && tests[test].result === 'failed')
  if (results.get(node)?.hadPod === false) return []
  return failures.filter(({ node: where, test }) =>
    test === 'dns' ? where === node && !isShared(test) : where === node || test === 'network',
  )
}
