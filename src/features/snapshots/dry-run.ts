import { messageOf } from '../../base/errors.ts'
import { mapLimit } from '../../base/pool.ts'
import { blockerIn, isNamespaceUnprepared, isWebhookUnreachable } from '../../kube/api/admission.ts'
import { isKubeReason, KubeApiError } from '../../kube/api/api.ts'
import { ignoreKubeReason } from '../../kube/api/api-transport.ts'
import { type AnyObject, collectionOf, nameOf, typeOf } from './objects.ts'
import { maxConcurrentRequests } from './read-namespace.ts'
import type { Step } from './step.ts'
import { pathIn, type Target } from './target.ts'
import { withoutRefused } from './write.ts'

/**
 * Adds what the apiserver would refuse to a plan, from a server-side dry run. It cannot check objects whose namespace
 * or CRD does not exist yet.
 * @param isApplied the real writes follow, and may succeed thanks to earlier ones
 */
export const withRefusals = (target: Target, steps: readonly Step[], isApplied: boolean): Promise<Step[]> =>
  mapLimit(steps, maxConcurrentRequests, async (step) => {
    if (step.obstacle) return step
    try {
      if (step.action === 'overwrite') return await tryOverwrite(target, step)
      if (step.action === 'replace' || (step.action === 'create' && !isApplied)) await tryCreate(target, step)
      return step
    } catch (error) {
      const message = messageOf(error)
      // The PVC that is replaced still counts against the quota. Otherwise, delete nothing that could not be recreated.
      if (step.action === 'replace')
        return message.includes('exceeded quota') && usageOf(step.object) === usageOf(step.live)
          ? step
          : { ...step, obstacle: message }
      if (isApplied || isNamespaceUnprepared(message) || message.includes('is being terminated')) return step
      if (isWebhookUnreachable(message)) return warned(step, `it has to wait for a webhook: ${message}`)
      const freed = step.action === 'create' && withoutRefused(step.object, error)
      if (freed) return warned(step, freed.warning)
      const isRefusal = error instanceof KubeApiError && [400, 403, 422].includes(error.status)
      return isRefusal ? { ...step, obstacle: message } : step
    }
  })

const usageOf = (claim: AnyObject | undefined): string =>
  JSON.stringify([claim?.spec?.['storageClassName'], claim?.spec?.['resources']])

const warned = (step: Step, warning: string): Step => ({
  ...step,
  warning: step.warning ? `${warning}; ${step.warning}` : warning,
})

/** Validation and admission come before the check for an existing name. */
const tryCreate = ({ api, namespace }: Target, { item, object }: Step): Promise<unknown> =>
  api
    .create(`${collectionOf(item.resource, namespace, object.apiVersion)}?dryRun=All`, object)
    .catch(ignoreKubeReason('AlreadyExists'))

async function tryOverwrite(target: Target, step: Step): Promise<Step> {
  const { object, item } = step
  try {
    await target.api.replace(`${pathIn(target, step)}?dryRun=All`, object)
    return step
  } catch (error) {
    const message = messageOf(error)
    if (!isKubeReason(error, 'Invalid') || blockerIn(message)) throw error
    // Deleting a custom resource may delete what it stands for.
    if (item.resource.isCustom) return { ...step, obstacle: message }
    const command = `kubectl delete ${nameOf(object)} -n ${target.namespace} --cascade=orphan`
    if (!['configmap', 'secret'].includes(typeOf(object)) || object.metadata.finalizers?.length)
      return { ...step, obstacle: `${message}. To have it recreated, first run \`${command}\`` }
    // These are only data, so replacing one loses no more than overwriting it.
    const { uid: _uid, resourceVersion: _version, ...metadata } = object.metadata
    const replacement: Step = { ...step, action: 'replace', object: { ...object, metadata } }
    return tryCreate(target, replacement).then(
      () =>
        warned(
          replacement,
          'it is immutable, so it is deleted and created again. Nodes cache it until all pods that use it have stopped, so a rolling restart is not enough',
        ),
      (refusal: unknown) => ({
        ...step,
        obstacle: `it is immutable, and cannot be recreated: ${messageOf(refusal)}`,
      }),
    )
  }
}
