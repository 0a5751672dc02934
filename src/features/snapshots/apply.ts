import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../base/errors.ts'
import { printable } from '../../base/printable.ts'
import { isWebhookUnreachable } from '../../kube/api/admission.ts'
import { KubeApiError } from '../../kube/api/api.ts'
import { throwIfStopped } from '../../operations/operation.ts'
import { callsWorkload, groupOf, isClaim, nameOf, templateOfClaim, typeOf, unfinished } from './objects.ts'
import { isInput } from './plan.ts'
import { limitsClaims } from './plan-creation.ts'
import type { Outcome, Step } from './step.ts'
import type { Target } from './target.ts'
import { removeClaims, waitUntilBound } from './volumes.ts'
import { finish, write } from './write.ts'

/**
 * An operator watches each kind separately. If cert-manager saw a Certificate before its Secret, it would issue a new
 * one.
 */
const watchDelayMs = 1000

/** Whether the same request may succeed later. */
export const isTransient = (error: unknown): boolean =>
  error instanceof KubeApiError && (error.status === 0 || error.status === 429 || error.status >= 500)

/** Runs the steps in order, and records their outcomes. Another call retries those that only had to wait. */
export async function applyRestore(target: Target, outcomes: ReadonlyMap<Step, Outcome>): Promise<void> {
  const remaining = new Set([...outcomes.keys()].map(({ item }) => item.object.metadata.uid))
  const open = new Map<Step, Outcome>()
  const failedInputs: [Step, Outcome][] = []
  let hasNewInputs = false
  let removal: Promise<string | undefined> | undefined
  const blockerOf = (step: Step, replacesClaim: boolean): [Step, Outcome] | undefined => {
    if (replacesClaim)
      return failedInputs[0] ?? [...outcomes].find(([one]) => isClaim(one.object) && one.obstacle)
    const input = failedInputs.find(([one, { error = '' }]) => blocks(one, error, step, target))
    // A webhook without its workload would block the cluster's writes.
    if (input || !callsWorkload(step.object)) return input
    return [...outcomes].find(([one, { error }]) => error && groupOf(one.object.apiVersion) === 'apps')
  }
  const run = async (step: Step, outcome: Outcome): Promise<void> => {
    const replacesClaim = step.action === 'replace' && isClaim(step.object)
    const [blocker, failure] = blockerOf(step, replacesClaim) ?? []
    if (blocker && !(replacesClaim && removal)) {
      outcome.error = `not attempted, because ${nameOf(blocker.object)} failed`
      outcome.canRetry = failure?.canRetry
      return
    }
    if (replacesClaim) {
      removal ??= removeClaims(
        target,
        [...outcomes.keys()].filter(({ action, object }) => action === 'replace' && isClaim(object)),
      )
      outcome.error = await removal
      if (outcome.error) return
    }
    if (hasNewInputs && step.item.resource.isCustom && !isInput(step.object)) {
      await sleep(watchDelayMs)
      hasNewInputs = false
    }
    await write(target, step, outcome)
    outcome.isWritten = true
    hasNewInputs ||= isInput(step.object)
  }
  for (const [step, outcome] of outcomes) {
    const isDue = step.action !== 'keep' && step.action !== 'skip' && !outcome.isWritten
    if (isDue) await attempt(target, step, outcome, () => run(step, outcome))
    if (isInput(step.object) && !step.item.namespace && outcome.error !== undefined)
      failedInputs.push([step, outcome])
    remaining.delete(step.item.object.metadata.uid)
    const needsOwners = step.object.metadata.annotations?.[unfinished] && outcome.missingOwners?.length !== 0
    if (outcome.isWritten && !outcome.kept && needsOwners) open.set(step, outcome)
    // An operator may reject or replace dependents without an owner reference, so add it as soon as the owners exist.
    for (const [one, its] of open) {
      const isLast = limitsClaims(one.item.object)
      if (isLast && remaining.size > 0) continue
      if (one.item.object.metadata.ownerReferences?.some(({ uid }) => remaining.has(uid))) continue
      open.delete(one)
      await attempt(target, one, its, async () => {
        if (isLast) await waitUntilBound(target, [...outcomes.keys()])
        its.missingOwners = await finish(target, one, its)
      })
    }
  }
}

async function attempt(
  target: Target,
  step: Step,
  outcome: Outcome,
  action: () => Promise<void>,
): Promise<void> {
  throwIfStopped(target)
  if (outcome.error !== undefined && !outcome.canRetry) return
  outcome.error = undefined
  outcome.canRetry = false
  target.progress(printable(nameOf(step.object)))
  await action().catch((error: unknown) => {
    throwIfStopped(target)
    outcome.error = messageOf(error)
    outcome.canRetry = isTransient(error)
  })
}

/**
 * Whether a failed input holds up a step. An unreachable webhook in this same namespace only recovers once its workload
 * is restored, so workloads go ahead, except for a StatefulSet that would create the missing PVC.
 */
function blocks({ object: input }: Step, error: string, { object }: Step, { namespace }: Target): boolean {
  if (isInput(object)) return typeOf(input) === 'namespace'
  const needsWorkload = isWebhookUnreachable(error) && error.includes(`.${namespace}.svc`)
  if (!needsWorkload || !['', 'apps'].includes(groupOf(object.apiVersion))) return true
  return isClaim(input) && templateOfClaim(object, input.metadata.name) !== undefined
}
