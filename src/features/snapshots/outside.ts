import { messageOf } from '../../base/errors.ts'
import { mapLimit } from '../../base/pool.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { valueAt } from '../../spec/value-at.ts'
import { isActive } from './find-need.ts'
import { type Need, whoNeeds } from './needs.ts'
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
} from './objects.ts'
import { planCreation } from './plan-creation.ts'
import { getExact, maxConcurrentRequests, typeOfResource } from './read-namespace.ts'
import { grantsTo, isBinding } from './references.ts'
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
    grantsTo(object, namespace)
  )
}

/** What a restore covers. */
export interface Application {
  /** In the snapshot. */
  namespace: string
  /** If set, it is only some objects of the namespace, which use these ServiceAccounts. */
  accounts: readonly string[] | undefined
}

/** Those of its Helm releases, and the bindings and webhooks that refer to it. Pure. */
function partsOf(
  { namespace, accounts }: Application,
  { past }: RestoreFacts,
  candidates: readonly Item[],
): Item[] {
  const covered = new Set(past.map(({ object }) => object.metadata.uid))
  const isPart = (object: AnyObject): boolean =>
    accounts
      ? accounts.some((account) => grantsTo(object, namespace, account))
      : object.metadata.namespace !== namespace && refersTo(object, namespace)
  return candidates.filter(
    ({ object }) =>
      isPart(object) &&
      !covered.has(object.metadata.uid) &&
      !object.metadata.deletionTimestamp &&
      !controllerOf(object),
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
 * @param warn gets what could not be checked, and the permissions that a copy does not get
 */
export async function readMissingParts(
  sides: { past: { api: KubeApi }; live: KubeApi },
  resources: readonly Resource[],
  application: Application,
  facts: RestoreFacts,
  warn: (message: string) => void,
): Promise<Item[]> {
  if (application.accounts?.length === 0) return []
  const onlyBindings = facts.isBeside || application.accounts !== undefined
  const searched = resources.filter((one) => !onlyBindings || bindings.includes(typeOfResource(one)))
  const unknown =
    (what: string) =>
    (error: unknown): Item[] => {
      warn(`Cannot check whether the application needs ${what}: ${messageOf(error)}`)
      return []
    }
  const candidates = await mapLimit(searched, maxConcurrentRequests, (resource) =>
    candidatesOf(sides.past.api, resource).catch(unknown(typeOfResource(resource))),
  )
  const parts = partsOf(application, facts, candidates.flat())
  if (facts.isBeside) {
    const isCopied = ({ namespace, object }: Item): boolean =>
      namespace === application.namespace && facts.live.has(nameOf(object))
    for (const item of parts.filter((one) => !isCopied(one)))
      warn(`The copy does not get the permissions of ${nameOf(item.object)}, which is ${describe(item)}.`)
    return []
  }
  async function ifMissing(item: Item): Promise<Item[]> {
    if (await sides.live.tryGet(pathOf(item, ''))) return []
    // It went with its own namespace.
    if (item.namespace && !(await isActive(sides.live, item.namespace))) return []
    return [{ ...item, object: await getExact(sides.past.api, pathOf(item, '')) }]
  }
  const missing = await mapLimit(parts, maxConcurrentRequests, (item) =>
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

/** A binding needs its role first, and a custom resource its CRD. */
const rankOf = ({ resource, object }: Item): number => (resource.isCustom ? 2 : Number(isBinding(object)))

/**
 * Adds the missing parts, and the needs that the snapshot has, to a namespace's steps. Pure.
 * @param isRequested undefined if the user has not decided
 */
export function withParts(
  steps: readonly Step[],
  { parts, unmet }: { parts: readonly Item[]; unmet: readonly Need[] },
  facts: RestoreFacts,
  isRequested: boolean | undefined,
): Step[] {
  const missing = [
    ...parts.map((item) => ({ item, reason: 'it is part of this application', isRequired: false })),
    ...unmet
      .filter(({ state }) => state === 'restorable')
      .map(({ item, users, strength }) => ({
        item: {
          ...item,
          namespace: item.resource.isNamespaced ? (item.namespace ?? facts.namespace) : undefined,
        },
        reason: whoNeeds({ users }),
        isRequired: strength === 'required',
      })),
  ].sort((one, other) => rankOf(one.item) - rankOf(other.item))
  if (!isRequested) {
    const skipped = missing.map(({ item, reason, isRequired }): Step => {
      const step: Step = { action: 'skip', item, object: item.object, fields: [] }
      const why = `${reason}, but it is ${describe(item)}`
      if (isRequested === false && !isRequired) return { ...step, warning: why }
      const otherwise = isRequired
        ? 'create it yourself: no pod starts without it'
        : 'skip it with --no-cluster-objects'
      return { ...step, obstacle: `${why}. Restore it with --cluster-objects, or ${otherwise}` }
    })
    return [...steps, ...skipped]
  }
  const created = missing.map(({ item, reason }): Step => {
    const step = planCreation(item, portable(item.object), facts)
    const why = `${reason}, and it is ${describe(item)}`
    return { ...step, warning: [why, step.warning].filter(Boolean).join('; ') }
  })
  const isLast = ({ object }: Step): boolean => callsWorkload(object)
  return [...created.filter((step) => !isLast(step)), ...steps, ...created.filter(isLast)]
}
