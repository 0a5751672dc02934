import {
  type AnyObject,
  controllerOf,
  historyTypes,
  type Item,
  isDefaultAccount,
  isPolicy,
  nameOf,
  nameOfOwner,
  portable,
  restoredFrom,
  typeOf,
} from './objects.ts'
import { planCreation } from './plan-creation.ts'
import { planExisting } from './plan-existing.ts'
import type { RestoreFacts, Step } from './step.ts'

/** What workloads read or depend on, in restore order. */
const inputs = [
  'customresourcedefinition.apiextensions.k8s.io',
  'namespace',
  'serviceaccount',
  'role.rbac.authorization.k8s.io',
  'rolebinding.rbac.authorization.k8s.io',
  'networkpolicy.networking.k8s.io',
  'secret',
  'configmap',
  'persistentvolumeclaim',
  'service',
  // These come last, because they may reject objects that are older than they are.
  'limitrange',
  'resourcequota',
]

export const isInput = (object: AnyObject): boolean => inputs.includes(typeOf(object)) || isPolicy(object)

/** Dependents come before their owners. A Deployment that found no ReplicaSet would start a new history. */
function inOrder(items: readonly Item[]): Item[] {
  const byUid = new Map(items.map(({ object }) => [object.metadata.uid, object]))
  const depthOf = (object: AnyObject | undefined, seen: readonly AnyObject[] = []): number => {
    if (!object || seen.includes(object)) return 0
    const owners = (object.metadata.ownerReferences ?? []).map(({ uid }) => byUid.get(uid))
    return 1 + Math.max(0, ...owners.map((owner) => depthOf(owner, [...seen, object])))
  }
  const rankOf = ({ object }: Item): number => {
    // A bare pod has passed the limits already, or is older than they are.
    if (typeOf(object) === 'pod') return inputs.indexOf('limitrange') - 0.5
    if (!isInput(object)) return Number.MAX_SAFE_INTEGER - depthOf(object)
    return inputs.indexOf(isPolicy(object) ? 'networkpolicy.networking.k8s.io' : typeOf(object))
  }
  return items.toSorted((one, other) => rankOf(one) - rankOf(other))
}

/** Decides what a restore does to each object, and in which order. Pure. */
export function planObjectRestore(facts: RestoreFacts): Step[] {
  const isRestored = (name: string): boolean =>
    facts.live.get(name)?.metadata.annotations?.[restoredFrom] !== undefined
  const steps = inOrder(facts.past).flatMap((item): Step[] => {
    const { object: past } = item
    const wanted = movedTo(past, facts.namespace)
    const live = facts.live.get(nameOf(wanted))
    // If an earlier run created the namespace, Kubernetes has put a blank default ServiceAccount in it.
    const isBlank =
      isDefaultAccount(past) && isRestored(`namespace/${facts.namespace}`) && !isRestored(nameOf(past))
    if (live && !isBlank) return [planExisting(item, wanted, live, facts)]
    const owner = controllerOf(past)
    // Its owner still exists, and pruned it on purpose.
    const isOutdated = historyTypes.includes(typeOf(past)) && owner && facts.live.has(nameOfOwner(owner))
    return isOutdated && !facts.named.includes(nameOf(past)) ? [] : [planCreation(item, wanted, facts)]
  })
  const rebound = steps.flatMap(({ volume, item }) => (volume && item.object.metadata.ownerReferences) || [])
  return steps.map((step) => {
    const { resource, object } = step.item
    return step.action === 'create' &&
      resource.isCustom &&
      rebound.some(({ uid }) => uid === object.metadata.uid)
      ? { ...step, warning: `${step.warning}. ${staleStatus}` }
      : step
  })
}

/** CloudNativePG, for example, rewinds every instance to the one that the status names as the primary. */
const staleStatus =
  'Its status is older than the data on its volumes: if it failed over since this backup, its operator may discard the writes since then. Without BACKUP, the last backup before the deletion is used'

/** The object as `portable` returns it, for a namespace that may not be its own. */
function movedTo(past: AnyObject, name: string): AnyObject {
  const object = portable(past)
  const { metadata, subjects } = object
  if (typeOf(past) === 'namespace')
    return {
      ...object,
      metadata: { ...metadata, name, labels: { ...metadata.labels, 'kubernetes.io/metadata.name': name } },
    }
  if (typeOf(past) !== 'rolebinding.rbac.authorization.k8s.io' || !subjects) return object
  const moved = subjects.map((one) =>
    one.namespace === past.metadata.namespace ? { ...one, namespace: name } : one,
  )
  return { ...object, subjects: moved }
}
