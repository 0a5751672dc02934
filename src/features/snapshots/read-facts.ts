import { HoldfastError } from '../../base/errors.ts'
import { asStep, type Report, warn } from '../../base/events.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { howToRetain } from './claims.ts'
import { ownItems } from './diff.ts'
import { isSettled } from './find-need.ts'
import { readNeeds, whoNeeds } from './needs.ts'
import { type AnyObject, collectionOf, type Item, isClaim, nameOf, type Resource } from './objects.ts'
import { planObjectRestore } from './plan.ts'
import { beforeDeletion } from './plan-existing.ts'
import {
  type Contents,
  getExact,
  inVersionsOf,
  readNamespace,
  type Side,
  typeOfResource,
  type Unreadable,
} from './read-namespace.ts'
import { grantsTo } from './references.ts'
import { resolveName, withDependents } from './scope.ts'
import type { Snapshot } from './snapshot.ts'
import type { RestoreFacts } from './step.ts'
import { readStorage } from './storage.ts'
import { pathIn, type Target } from './target.ts'
import { readVolumes } from './volumes.ts'
import { waitUntilGone } from './wait.ts'

/** Reads what a restore is planned from: the snapshot and the live namespace. */

export interface Sides {
  past: Side & Pick<Snapshot, 'recreated' | 'findDeleted'>
  live: KubeApi
  /** If false, the live cluster must be the one that the snapshot was taken from. */
  allowsOtherCluster: boolean
}

export interface RestoreOptions {
  namespace: string
  /** In kubectl notation. Empty for the whole namespace. */
  objects: readonly string[]
  /** Restores a copy into this namespace. */
  as: string | undefined
  overwrite: boolean
  emptyVolumes: boolean
  /** PVs to bind to the PVCs that they belonged to, even if those have been recreated. */
  volumes: readonly string[]
  /** Whether to restore the application's parts outside its namespace. If undefined, missing ones are errors. */
  clusterObjects?: boolean | undefined
  /** The limit for all waiting. With 0, the workloads are not checked. */
  waitMs: number
  /** If false, the restore is only planned. */
  yes: boolean
}

/** @throws HoldfastError `other-cluster` unless that is allowed */
export async function isOtherCluster({ past, live, allowsOtherCluster }: Sides): Promise<boolean> {
  const [then, now] = await Promise.all(
    [past.api, live].map(async (api) => (await api.get('/api/v1/namespaces/kube-system')).metadata?.uid),
  )
  if (then === now || allowsOtherCluster) return then !== now
  throw new HoldfastError('other-cluster', `The snapshot was not taken from the cluster at ${live.server}`, {
    remedy: 'Check the context. To use this cluster anyway, add --other-cluster.',
  })
}

export async function readBoth(
  { past, live }: Sides,
  then: string,
  now: string,
): Promise<[past: Contents, live: Contents]> {
  const [before, after] = await Promise.all([readNamespace(past, then), readNamespace({ api: live }, now)])
  return [before, await inVersionsOf(live, before, after, now)]
}

export const objectsOf = ({ items }: Pick<Contents, 'items'>): AnyObject[] =>
  items.map(({ object }) => object)

/** The facts once the namespace or the objects that are being deleted are gone. A plan assumes that they are. */
export async function afterDeletions(
  report: Report,
  target: Target,
  { past, live, read }: { past: Contents; live: Contents; read(now: Contents): Promise<RestoreFacts> },
  { yes, emptyVolumes }: RestoreOptions,
): Promise<RestoreFacts> {
  const { api, namespace } = target
  const terminating = (first = ''): HoldfastError =>
    new HoldfastError('namespace-terminating', `The namespace ${namespace} is still being deleted`, {
      remedy: `${first}Wait until it is gone. \`kubectl describe namespace ${namespace}\` shows what is blocking it.`,
    })
  const isTerminating = live.namespace?.metadata.deletionTimestamp !== undefined
  if (isTerminating && !emptyVolumes) {
    const claims = objectsOf(live).filter(isClaim)
    const first = howToRetain(claims, await readVolumes(api, namespace, claims))
    if (first) throw terminating(first)
  }
  const facts = await read(isTerminating ? { ...live, namespace: undefined, items: [] } : live)
  const going = planObjectRestore(facts).filter(
    (step) =>
      step.action === 'keep' && step.live?.metadata.deletionTimestamp && !beforeDeletion(step.live, facts),
  )
  const paths = isTerminating
    ? [`/api/v1/namespaces/${namespace}`]
    : going.map((step) => pathIn(target, step))
  if (paths.length === 0) return facts
  if (!yes) {
    warn(report, `A deletion in ${namespace} is still in progress. The restore will wait for it.`)
    return {
      ...facts,
      live: new Map([...facts.live].filter(([, one]) => !going.some((step) => step.live === one))),
    }
  }
  await asStep(report, 'restore-deletion', `Wait for the deletion in ${namespace}`, async (progress) => {
    if ((await waitUntilGone({ ...target, progress }, paths)) && isTerminating) throw terminating()
  })
  return read(await inVersionsOf(api, past, await readNamespace({ api }, namespace), namespace))
}

/** The scope of specified objects grows until it has everything in the namespace that they need and is missing. */
export async function readFacts(
  sides: Sides,
  past: Contents,
  live: Contents,
  options: RestoreOptions,
  isOther: boolean,
): Promise<RestoreFacts> {
  const needed = new Map<string, string>()
  for (;;) {
    const facts = await readScope(sides, past, live, { ...options, needed, isOther })
    if (facts.named.length === 0) return facts
    const { unmet, accounts } = await readNeeds({ sides, past, live, facts }, planObjectRestore(facts))
    const before = needed.size
    for (const { item, state, users } of unmet)
      if (state === 'restorable' && item.resource.isNamespaced && !item.namespace)
        needed.set(nameOf(item.object), whoNeeds({ users }))
    for (const account of accounts.filter((one) => lacksAccount(facts, one)))
      for (const { object } of ownItems(past))
        if (
          grantsTo(object, options.namespace, account) &&
          !isSettled(facts.live.get(nameOf(object))) &&
          !mayBeRevoked(object, facts)
        )
          needed.set(nameOf(object), whoNeeds({ users: new Set([`serviceaccount/${account}`]) }))
    if (needed.size === before) return facts
  }
}

function lacksAccount({ live }: RestoreFacts, name: string | undefined): boolean {
  const account = live.get(`serviceaccount/${name}`)
  return !account || !!account.metadata.deletionTimestamp
}

/** Whether a missing binding's namespace and one of its subjects may still exist. The user has to ask for that one. */
const mayBeRevoked = ({ subjects = [] }: AnyObject, facts: RestoreFacts): boolean =>
  !facts.isBeside &&
  facts.live.has(`namespace/${facts.namespace}`) &&
  subjects.some(
    ({ kind, name, namespace = facts.namespace }) =>
      kind !== 'ServiceAccount' || namespace !== facts.namespace || !lacksAccount(facts, name),
  )

async function readScope(
  sides: Sides,
  past: Contents,
  live: Contents,
  { needed, isOther, ...options }: RestoreOptions & Pick<RestoreFacts, 'needed'> & { isOther: boolean },
): Promise<RestoreFacts> {
  const namespace = options.as ?? options.namespace
  const named = options.objects.map((word) => resolveName(past, word))
  const home = past.resources.filter(({ plural }) => plural === 'namespaces').slice(0, 1)
  const liveObjects = [...(live.namespace ? [live.namespace] : []), ...objectsOf(live)]
  const present = new Map(liveObjects.map((object) => [nameOf(object), object]))
  const specified = inScope(past, live, named)
  const added = (needed.size > 0 ? inScope(past, live, [...needed.keys()]) : []).filter(
    (item) => !specified.includes(item) && !isSettled(present.get(nameOf(item.object))),
  )
  const items = [...specified, ...added]
  const withReason = (name: string) => [name, needed.get(name) ?? 'it belongs to a needed object'] as const
  return readStorage(sides, past, {
    namespace,
    past: [
      ...(await missingDefinitions(sides, past, items)),
      ...home.map((resource) => ({ resource, object: past.namespace as AnyObject })),
      ...items,
    ],
    live: present,
    chosenVolumes: options.volumes,
    named,
    needed: new Map(added.map(({ object }) => withReason(nameOf(object)))),
    nowMs: Date.now(),
    isBeside: namespace !== options.namespace,
    isOtherCluster: isOther,
    overwrites: options.overwrite,
    allowsEmpty: options.emptyVolumes,
  })
}

/** Workloads must not start without their dependencies, so everything in scope must be readable. */
function inScope(past: Contents, live: Contents, names: readonly string[]): Item[] {
  const needed = [...names.map((name) => name.split('/')[0]), 'persistentvolumeclaim']
  // A custom resource may own anything, such as the Secret with the password for its data.
  const needsAll =
    names.length === 0 || past.resources.some((one) => one.isCustom && needed.includes(typeOfResource(one)))
  const refuse = (where: string, all: readonly Unreadable[]): void => {
    const some = all.filter(({ type }) => needsAll || needed.includes(type))
    if (some.length === 0) return
    const reasons = some.map(({ type, reason }) => `${type}: ${reason}`)
    throw new HoldfastError(
      'objects-unreadable',
      `Some objects in ${where} cannot be read. ${reasons.join('; ')}`,
      {
        remedy: 'Fix that, or restore other objects one by one with --object.',
      },
    )
  }
  refuse('the snapshot', past.unreadable)
  // Live custom resources may be unreadable because their conversion webhook was deleted too.
  const isBuiltIn = ({ type }: Unreadable): boolean =>
    !live.resources.some((one) => one.isCustom && typeOfResource(one) === type)
  refuse('the cluster', live.unreadable.filter(isBuiltIn))
  return names.length > 0 ? withDependents(ownItems(past), names) : ownItems(past)
}

async function missingDefinitions(
  { past, live }: Sides,
  { resources }: Contents,
  items: readonly Item[],
): Promise<Item[]> {
  const resource = resources.find(({ plural }) => plural === 'customresourcedefinitions') as Resource
  const names = new Set(
    items.flatMap(({ resource: one }) => (one.isCustom ? [`${one.plural}.${one.group}`] : [])),
  )
  const missing: Item[] = []
  for (const name of names) {
    const path = `${collectionOf(resource, '')}/${name}`
    if (!(await live.tryGet(path))) missing.push({ resource, object: await getExact(past.api, path) })
  }
  return missing
}
