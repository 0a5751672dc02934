import { messageOf } from '../../base/errors.ts'
import { mapLimit } from '../../base/pool.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { valueAt } from '../../spec/value-at.ts'
import {
  type AnyObject,
  apiVersionOf,
  callsWorkload,
  controllerOf,
  type Item,
  nameOf,
  pathOf,
  portable,
  type Resource,
  rootOf,
  typeOf,
} from './objects.ts'
import { planCreation } from './plan-creation.ts'
import { getExact, maxConcurrentRequests, typeOfResource } from './read-namespace.ts'
import type { RestoreFacts, Step } from './step.ts'

/** The parts of an application outside its namespace. They grant permissions, so they are restored only on request. */

const rbac = 'rbac.authorization.k8s.io'
const roles = [`clusterrole.${rbac}`, `role.${rbac}`]
const bindings = [`clusterrolebinding.${rbac}`, `rolebinding.${rbac}`]
/** These have rules of their own. */
const ignored = ['namespace', 'persistentvolume']

function refersTo(object: AnyObject, namespace: string): boolean {
  const webhooks = (valueAt(object, ['webhooks']) ?? []) as unknown[]
  const services = [
    object.spec?.['service'],
    ...webhooks.map((one) => valueAt(one, ['clientConfig', 'service'])),
  ]
  return (
    object.metadata.annotations?.['meta.helm.sh/release-namespace'] === namespace ||
    (callsWorkload(object) && services.some((one) => valueAt(one, ['namespace']) === namespace)) ||
    (object.subjects ?? []).some(
      (one) => one.namespace === namespace || one.name === `system:serviceaccounts:${namespace}`,
    )
  )
}

const grants = (binding: AnyObject, role: AnyObject): boolean =>
  valueAt(binding, ['roleRef', 'kind']) === role.kind &&
  valueAt(binding, ['roleRef', 'name']) === role.metadata.name &&
  [undefined, binding.metadata.namespace].includes(role.metadata.namespace)

/** Those of its Helm releases, the bindings and webhooks that refer to it, and the roles that it is granted. Pure. */
function partsOf({ namespace, past }: RestoreFacts, candidates: readonly Item[]): Item[] {
  const covered = new Set(past.map(({ object }) => object.metadata.uid))
  const outside = candidates.filter(
    ({ object }) =>
      object.metadata.namespace !== namespace &&
      !covered.has(object.metadata.uid) &&
      !object.metadata.deletionTimestamp &&
      !controllerOf(object),
  )
  const direct = outside.filter(({ object }) => refersTo(object, namespace))
  const granted = [...past, ...direct].filter(({ object }) => bindings.includes(typeOf(object)))
  const itsRoles = outside.filter(({ object }) => granted.some((one) => grants(one.object, object)))
  // A custom resource needs its CRD first.
  return [...new Set([...itsRoles, ...direct])].sort(
    (one, other) => +one.resource.isCustom - +other.resource.isCustom,
  )
}

async function candidatesOf(api: KubeApi, resource: Resource): Promise<Item[]> {
  const type = typeOfResource(resource)
  const mayRefer =
    [...roles, ...bindings].includes(type) || /^(admission|api)registration\.k8s\.io$/.test(resource.group)
  if (ignored.includes(type) || (resource.isNamespaced && !mayRefer)) return []
  const query = mayRefer ? '' : '?labelSelector=app.kubernetes.io/managed-by%3DHelm'
  const [apiVersion, items] = [apiVersionOf(resource), [] as Item[]]
  await api.each<AnyObject>(`${rootOf(apiVersion)}/${resource.plural}${query}`, (one) =>
    items.push({
      resource,
      object: { ...one, apiVersion, kind: resource.kind },
      namespace: one.metadata.namespace,
    }),
  )
  return items
}

/**
 * The parts that the cluster is missing. An existing one is never overwritten.
 * @param onUnknown gets what could not be checked
 */
export async function readMissingParts(
  sides: { past: { api: KubeApi }; live: KubeApi },
  resources: readonly Resource[],
  facts: RestoreFacts,
  onUnknown: (what: string) => void,
): Promise<Item[]> {
  if (facts.isBeside || facts.named.length > 0) return []
  const unknown =
    (what: string) =>
    (error: unknown): Item[] => {
      onUnknown(`${what}: ${messageOf(error)}`)
      return []
    }
  const candidates = await mapLimit(resources, maxConcurrentRequests, (resource) =>
    candidatesOf(sides.past.api, resource).catch(unknown(typeOfResource(resource))),
  )
  async function ifMissing(item: Item): Promise<Item[]> {
    if (await sides.live.tryGet(pathOf(item, ''))) return []
    // It went with its own namespace.
    const home = item.namespace && (await sides.live.tryGet(`/api/v1/namespaces/${item.namespace}`))
    if (item.namespace && (!home || home.metadata?.deletionTimestamp)) return []
    return [{ ...item, object: await getExact(sides.past.api, pathOf(item, '')) }]
  }
  const missing = await mapLimit(partsOf(facts, candidates.flat()), maxConcurrentRequests, (item) =>
    ifMissing(item).catch(unknown(nameOf(item.object))),
  )
  return missing.flat()
}

/** A binding may also grant its role to others, so the plan shows them all. */
function describe({ namespace, object }: Item): string {
  const place = namespace ? `in the namespace ${namespace}` : 'cluster-wide'
  const subjects = (object.subjects ?? []).map(
    (one) => `${one.kind} ${one.namespace ? `${one.namespace}/` : ''}${one.name}`,
  )
  return subjects.length > 0
    ? `${place}, and grants ${valueAt(object, ['roleRef', 'name'])} to ${subjects.join(', ')}`
    : place
}

/** Adds the missing parts to a namespace's steps. Pure. @param isRequested undefined if the user has not decided */
export function withParts(
  steps: readonly Step[],
  missing: readonly Item[],
  facts: RestoreFacts,
  isRequested: boolean | undefined,
): Step[] {
  if (!isRequested) {
    const skipped = missing.map((item): Step => {
      const step: Step = { action: 'skip', item, object: item.object, fields: [] }
      const why = `it is part of this application, but ${describe(item)}`
      return isRequested === false
        ? { ...step, warning: why }
        : {
            ...step,
            obstacle: `${why}. Restore it with --cluster-objects, or skip it with --no-cluster-objects`,
          }
    })
    return [...steps, ...skipped]
  }
  const created = missing.map((item): Step => {
    const step = planCreation(item, portable(item.object), facts)
    return { ...step, warning: [`it is ${describe(item)}`, step.warning].filter(Boolean).join('; ') }
  })
  const isLast = ({ object }: Step): boolean => callsWorkload(object)
  return [...created.filter((step) => !isLast(step)), ...steps, ...created.filter(isLast)]
}
