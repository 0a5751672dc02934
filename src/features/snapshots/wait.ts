import { messageOf } from '../../base/errors.ts'
import { mapLimit } from '../../base/pool.ts'
import { ignoreKubeReason } from '../../kube/api/api-transport.ts'
import type { KubeEvent } from '../../kube/workloads/causes.ts'
import { applyRestore, isTransient } from './apply.ts'
import { type AnyObject, isClaim, nameOf } from './objects.ts'
import { maxConcurrentRequests } from './read-namespace.ts'
import { hasReadiness, judge, type Verdict } from './readiness.ts'
import type { Outcome, Step } from './step.ts'
import { listCore, pathIn, type Target, waitFor } from './target.ts'

/** How long a failure may last once nothing else is starting. A controller may still create what is missing. */
const graceMs = 20_000
/** How long a workload may be stuck while others are starting. They may be waiting for it. */
const longGraceMs = 90_000
/** A container may crash until its database is up, so only the restarts after that count. */
const maxRestarts = 3
/** A container without a readiness probe is briefly ready before it crashes. */
const minReadyMs = 2500

/**
 * Waits until the workloads run as they did in the snapshot, or until waiting no longer helps. Meanwhile, it retries
 * the steps that failed for the moment, such as those that need a restored webhook.
 */
export async function waitForWorkloads(
  target: Target,
  outcomes: ReadonlyMap<Step, Outcome>,
  pastPods: readonly AnyObject[],
): Promise<void> {
  let verdicts = new Map<Step, Verdict>()
  let failure: unknown
  let stableAtMs = 0
  const isHopeless = hopelessness()
  const retried = () => [...outcomes].find(([, { canRetry }]) => canRetry)
  await waitFor(target, async () => {
    if (retried()) await applyRestore({ ...target, progress: () => {} }, outcomes)
    const steps = [...outcomes].flatMap(([step, { error }]) =>
      error === undefined && step.action !== 'skip' && hasReadiness(step.item, pastPods) ? [step] : [],
    )
    try {
      verdicts = await observe(target, steps, pastPods)
      failure = undefined
    } catch (error) {
      failure = error
      return isTransient(error) ? messageOf(error) : undefined
    }
    const open = [...verdicts].filter(([, { state }]) => state !== 'done')
    const [first, again] = [open[0], retried()]
    // The restore has failed already, and the workloads that exist may lack what it could not write.
    const isBlocked = [...outcomes.keys()].some(({ object, obstacle }) => obstacle && isClaim(object))
    if (isBlocked || isHopeless(open, performance.now())) return undefined
    if (first) stableAtMs = performance.now() + minReadyMs
    if (first)
      return `${verdicts.size - open.length} of ${verdicts.size} ready; ${nameOf(first[0].object)}: ${first[1].reason}`
    if (again) return `${nameOf(again[0].object)}: ${again[1].error}`
    return performance.now() < stableAtMs ? 'checking that they stay ready' : undefined
  })
  if (failure) throw failure
  for (const [step, { state, restarts: _restarts, ...readiness }] of verdicts)
    Object.assign(
      outcomes.get(step) ?? {},
      { readiness },
      state !== 'done' && { error: `it is not ready: ${readiness.reason}` },
    )
}

async function observe(
  target: Target,
  steps: readonly Step[],
  pastPods: readonly AnyObject[],
): Promise<Map<Step, Verdict>> {
  if (steps.length === 0) return new Map()
  const [pods, claims, events = []] = await Promise.all([
    listCore(target, 'Pod'),
    listCore(target, 'PersistentVolumeClaim'),
    listCore<KubeEvent>(target, 'Event').catch(ignoreKubeReason('Forbidden')),
  ])
  const listed = new Map([...pods, ...claims].map((one) => [nameOf(one), one]))
  const verdicts = await mapLimit(steps, maxConcurrentRequests, async (step) => {
    const live = listed.get(nameOf(step.object)) ?? (await target.api.tryGet<AnyObject>(pathIn(target, step)))
    return [step, judge(step, pastPods, live, { pods, claims, events })] as const
  })
  return new Map(verdicts)
}

/** Returns a function that takes each observation of the unready workloads, and tells when to give up. */
function hopelessness(): (open: readonly [Step, Verdict][], nowMs: number) => boolean {
  const restartsBefore = new Map<Step, number>()
  let [activeAtMs, unstuckAtMs] = [performance.now(), performance.now()]
  return (open, nowMs) => {
    const isStarting = open.some(([step, { state }]) => state === 'starting' && !restartsBefore.has(step))
    const stuck = open.filter(([step, { state, restarts = 0 }]) => {
      if (state !== 'crashing') return state === 'stuck'
      if (isStarting || !restartsBefore.has(step)) restartsBefore.set(step, restarts)
      return restarts - (restartsBefore.get(step) ?? 0) >= maxRestarts
    })
    if (stuck.length < open.length) activeAtMs = nowMs
    if (stuck.length === 0) unstuckAtMs = nowMs
    return nowMs - activeAtMs > graceMs || nowMs - unstuckAtMs > longGraceMs
  }
}

/** Waits until these objects, which are being deleted, are gone. @returns what is left on timeout */
export const waitUntilGone = (target: Target, paths: readonly string[]): Promise<string | undefined> =>
  waitFor(target, async () => {
    for (const path of paths) {
      const object = await target.api.tryGet<AnyObject>(path)
      if (!object?.metadata.deletionTimestamp) continue
      const conditions = object.kind === 'Namespace' ? (object.status?.conditions ?? []) : []
      const reasons = conditions.flatMap(({ status, message }) => (status === 'True' ? [message] : []))
      return [`${nameOf(object)} is still being deleted`, ...reasons].join('. ')
    }
    return undefined
  })
