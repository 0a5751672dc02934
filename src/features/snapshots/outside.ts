import { messageOf } from '../../base/errors.ts'
import { mapLimit } from '../../base/pool.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { valueAt } from '../../spec/value-at.ts'
import { isActive, keyOf } from './find-need.ts'
import { isFatal, type Need, whoNeeds } from './needs.ts'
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
import { type RestoreFacts, type Step, warned } from './step.ts'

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

const grantsToIt = (binding: AnyObject, { namespace, accounts }: Application): boolean =>
  (accounts ?? [undefined]).some((account) => grantsTo(binding, namespace, account))

/** Those of its Helm releases, and the bindings and webhooks that refer to it. Pure. */
function partsOf(application: Application, { past }: RestoreFacts, candidates: readonly Item[]): Item[] {
  const { namespace, accounts } = application
  const covered = new Set(past.map(({ object }) => object.metadata.uid))
  const isPart = (object: AnyObject): boolean =>
    accounts
      ? grantsToIt(object, application)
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

export interface Parts {
  /** As the snapshot has them. */
  missing: Item[]
  /** As the cluster has them. They are never overwritten. */
  present: Item[]
  /** The bindings that still exist, but no longer for the application. */
  revoked: Item[]
}

/**
 * Compares the parts in the snapshot with the cluster.
 * @param warn gets what could not be checked, and the permissions that a copy does not get
 */
export async function readParts(
  sides: { past: { api: KubeApi }; live: KubeApi },
  resources: readonly Resource[],
  application: Application,
  facts: RestoreFacts,
  warn: (message: string) => void,
): Promise<Parts> {
  const none: Parts = { missing: [], present: [], revoked: [] }
  if (application.accounts?.length === 0) return none
  const onlyBindings = facts.isBeside || application.accounts !== undefined
  const searched = resources.filter((one) => !onlyBindings || bindings.includes(typeOfResource(one)))
  const unknown =
    (what: string) =>
    (error: unknown): never[] => {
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
    return none
  }
  async function compare(item: Item): Promise<[keyof Parts, Item][]> {
    const now = await sides.live.tryGet<AnyObject>(pathOf(item, ''))
    if (now) {
      const isRevoked = grantsToIt(item.object, application) && !grantsToIt(now, application)
      return [[isRevoked ? 'revoked' : 'present', { ...item, object: now }]]
    }
    // It went with its own namespace.
    if (item.namespace && !(await isActive(sides.live, item.namespace))) return []
    return [['missing', { ...item, object: await getExact(sides.past.api, pathOf(item, '')) }]]
  }
  const compared = await mapLimit(parts, maxConcurrentRequests, (item) =>
    compare(item).catch(unknown(nameOf(item.object))),
  )
  const those = (wanted: keyof Parts): Item[] =>
    compared.flat().flatMap(([state, item]) => (state === wanted ? [item] : []))
  return { missing: those('missing'), present: those('present'), revoked: those('revoked') }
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

const skipped = (item: Item, why: Pick<Step, 'warning' | 'obstacle'>): Step => ({
  action: 'skip',
  item,
  object: item.object,
  fields: [],
  ...why,
})

/** Whether API requests fail for as long as its backend does not answer. */
function failsClosed(object: AnyObject): boolean {
  const webhooks = valueAt(object, ['webhooks']) as { rules?: unknown; failurePolicy?: string }[] | undefined
  return (
    callsWorkload(object) && (webhooks?.some((one) => one.rules && one.failurePolicy !== 'Ignore') ?? true)
  )
}

/**
 * Adds the missing parts, and the needs that the snapshot has, to a namespace's steps. Pure.
 * @param isRequested undefined if the user has not decided
 */
export function withParts(
  steps: readonly Step[],
  { parts, unmet }: { parts: Parts; unmet: readonly Need[] },
  facts: RestoreFacts,
  isRequested: boolean | undefined,
): Step[] {
  const all = [
    ...parts.missing.map((item) => ({ item, reason: 'it is part of this application', isRequired: false })),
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
  ]
  // A part may also be a need, which then says how much it matters.
  const missing = [...new Map(all.map((one) => [keyOf(one.item), one])).values()].sort(
    (one, other) => rankOf(one.item) - rankOf(other.item),
  )
  const revoked = parts.revoked.map((item) => {
    const warning = `it no longer applies to this application: it is ${describe(item)}`
    const obstacle = `${warning}. Add the service account to it, or skip it with --no-cluster-objects`
    return skipped(item, isRequested === false ? { warning } : { obstacle })
  })
  if (!isRequested) {
    const named = missing.map(({ item, reason, isRequired }): Step => {
      const why = `${reason}, but it is ${describe(item)}`
      if (isRequested === false && !isRequired) return skipped(item, { warning: why })
      const otherwise = isRequired
        ? 'create it yourself: no pod starts without it'
        : 'skip it with --no-cluster-objects'
      return skipped(item, { obstacle: `${why}. Restore it with --cluster-objects, or ${otherwise}` })
    })
    return [...steps, ...named, ...revoked]
  }
  const created = missing.map(({ item, reason }): Step => {
    const breaksBackend = (need: Need): boolean =>
      isFatal(need) || (need.state === 'missing' && need.users.has(nameOf(item.object)))
    const lacking = failsClosed(item.object) && unmet.find(breaksBackend)
    if (!lacking)
      return warned(
        planCreation(item, portable(item.object), facts),
        `${reason}, and it is ${describe(item)}`,
      )
    const obstacle = `it would block API requests if its backend did not answer. First restore or create ${nameOf(lacking.item.object)}`
    return skipped(item, { obstacle })
  })
  const isLast = ({ object }: Step): boolean => callsWorkload(object)
  return [...created.filter((step) => !isLast(step)), ...steps, ...created.filter(isLast), ...revoked]
}
