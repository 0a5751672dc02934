import { valueAt } from '../../spec/value-at.ts'
import { afterRestore, type Found, finder, keyOf, type Sources } from './find-need.ts'
import {
  type AnyObject,
  apiVersionOf,
  controllerOf,
  groupOf,
  historyTypes,
  type Item,
  isClaim,
  isFinishedJob,
  isToken,
  nameOf,
  restoredFrom,
  templateOfClaim,
  typeOf,
} from './objects.ts'
import { holdsPod, type Reference, referencesOf, type Strength } from './references.ts'
import type { Step } from './step.ts'

/** Follows references from the objects of a plan, to find what they need and the cluster would not have. */

export interface Need {
  /** The snapshot's object if `state` is `restorable`, and otherwise only its type and name. */
  item: Item
  /** What refers to it, by `nameOf`. */
  users: Set<string>
  strength: Strength
  state: NonNullable<Found['state']>
  /** Completes "X needs it, but …". Empty if it is restorable. */
  reason: string
}

export interface Needs {
  unmet: Need[]
  /** The namespace's ServiceAccounts that are in the plan or in use. */
  accounts: string[]
}

const strengths: Strength[] = ['possible', 'expected', 'required']
const weaker = (one: Strength, other: Strength): Strength =>
  strengths.indexOf(one) < strengths.indexOf(other) ? one : other

/** A restore cannot bring these back for the sake of another object. */
const ignoredTypes = ['namespace', 'node', 'pod']

/** Whether it starts no pods of its own any more, or only those of a built-in owner that has the same template. */
function isHistory(object: AnyObject): boolean {
  const type = typeOf(object)
  if (type === 'controllerrevision.apps' || isFinishedJob(object)) return true
  const owner = controllerOf(object)
  const isCopyOfOwner = !!owner && ['apps', 'batch'].includes(groupOf(owner.apiVersion))
  return historyTypes.includes(type) && (isCopyOfOwner || (!!owner && object.spec?.['replicas'] === 0))
}

/** Whether the restore answers for the pods of this object. */
function startsPods({ action, item: { object, resource }, live }: Step, { past, facts }: Sources): boolean {
  const isUntouched = action === 'keep' && !live?.metadata.annotations?.[restoredFrom]
  if (isUntouched && !facts.named.includes(nameOf(object))) return false
  const spec = (action === 'keep' ? live : object)?.spec
  if (spec?.['replicas'] === 0 || spec?.['suspend'] === true || typeOf(object) === 'podtemplate') return false
  // An operator may fill in its template. The workloads that it made from it have the real references.
  const isItsWorkload = (one: Item): boolean =>
    controllerOf(one.object)?.uid === object.metadata.uid && holdsPod(one.object) && !isHistory(one.object)
  return !resource.isCustom || !past.items.some(isItsWorkload)
}

const lacksKey = (object: AnyObject, key: string): boolean =>
  ['configmap', 'secret'].includes(typeOf(object)) &&
  !isToken(object) &&
  ['data', 'binaryData'].every((field) => valueAt(object, [field, key]) === undefined)

/**
 * Reads from the cluster and the snapshot what the namespace's contents do not answer.
 * @param parts the application's objects outside the plan, whose needs count too
 */
export async function readNeeds(
  sources: Sources,
  steps: readonly Step[],
  parts: readonly Item[] = [],
): Promise<Needs> {
  const find = finder(sources, steps)
  const claims = steps.filter(({ object }) => isClaim(object))
  const unmet = new Map<string, Need>()
  const accounts = new Set<string>()
  const visited = new Set<string>()
  const isOwn = (item: Item): boolean => item.resource.isNamespaced && !item.namespace

  /** @param inPod and `elsewhere`: the most that a reference counts, by where its field is */
  async function visit(user: Item, inPod: Strength, elsewhere: Strength): Promise<void> {
    const id = `${keyOf(user)} ${inPod} ${elsewhere}`
    if (visited.has(id)) return
    visited.add(id)
    if (isOwn(user) && typeOf(user.object) === 'serviceaccount') accounts.add(user.object.metadata.name)
    for (const { item, object } of claims)
      if (templateOfClaim(user.object, object.metadata.name)) await visit({ ...item, object }, inPod, inPod)
    for (const reference of [...referencesOf(user), ...definitionOf(user, sources)]) {
      const target = targetOf(reference, user, sources)
      if (!target) continue
      const strength = weaker(reference.strength, reference.isInPod ? inPod : elsewhere)
      const found = await find(target)
      const { object } = found
      const key = object && !found.state && reference.keys.find((one) => lacksKey(object, one))
      const { state, reason = '' }: Found = key
        ? { state: 'missing', reason: withoutKey(target, key, sources) }
        : found
      const item = object ? { ...target, object } : target
      if (state) {
        const need = unmet.get(keyOf(target)) ?? { item, users: new Set(), strength, state, reason }
        need.users.add(nameOf(user.object))
        if (weaker(need.strength, strength) !== strength) Object.assign(need, { strength, reason })
        unmet.set(keyOf(target), need)
      }
      if (object) await visit(item, strength, strength)
    }
  }

  for (const step of steps) {
    const object = afterRestore(step)
    const isNamed = sources.facts.named.includes(nameOf(step.object))
    if (!object || (isHistory(step.item.object) && !isNamed)) continue
    await visit({ ...step.item, object }, startsPods(step, sources) ? 'required' : 'expected', 'expected')
  }
  for (const part of parts) await visit(part, 'expected', 'expected')
  const matters = ({ state, strength }: Need): boolean => state === 'restorable' || strength !== 'possible'
  return { unmet: [...unmet.values()].filter(matters), accounts: [...accounts] }
}

function definitionOf({ resource }: Item, { live }: Sources): Reference[] {
  const isServed = live.resources.some(
    ({ group, kind }) => group === resource.group && kind === resource.kind,
  )
  if (!resource.isCustom || isServed) return []
  const [kind, group] = ['CustomResourceDefinition', 'apiextensions.k8s.io']
  const name = `${resource.plural}.${resource.group}`
  return [{ kind, group, name, namespace: undefined, keys: [], strength: 'required', isInPod: false }]
}

/** Undefined if the reference cannot be checked by name. */
function targetOf(reference: Reference, user: Item, { past, live, facts }: Sources): Item | undefined {
  const { kind, group, name } = reference
  const resource = [...past.resources, ...live.resources].find(
    (one) => one.kind === kind && one.group === (group ?? one.group),
  )
  if (!resource) return undefined
  const object = { apiVersion: apiVersionOf(resource), kind, metadata: { name } }
  if (ignoredTypes.includes(typeOf(object))) return undefined
  if (!resource.isNamespaced) return { resource, object }
  const namespace =
    reference.namespace ?? (user.resource.isNamespaced ? (user.namespace ?? facts.namespace) : undefined)
  if (!namespace) return undefined
  return { resource, object, namespace: namespace === facts.namespace ? undefined : namespace }
}

function withoutKey({ object, namespace }: Item, key: string, { past }: Sources): string {
  const then = namespace ? undefined : past.items.find((one) => nameOf(one.object) === nameOf(object))
  return then && !lacksKey(then.object, key)
    ? `it no longer has the key ${key}. Restore it with --object ${nameOf(object)} --overwrite`
    : `it has no key ${key}. Add the key, or use an earlier backup`
}

export const isFatal = ({ state, strength }: Need): boolean => state === 'missing' && strength === 'required'

/** Such as `deployment.apps/web and 2 more need it`. */
export function whoNeeds({ users }: Pick<Need, 'users'>): string {
  const [first, ...others] = users
  if (others.length === 0) return `${first} needs it`
  return `${first} and ${others.length > 1 ? `${others.length} more` : others[0]} need it`
}
