import { HoldfastError, InvalidInputError } from '../../base/errors.ts'
import { asStep, type Report, warn } from '../../base/events.ts'
import { printable } from '../../base/printable.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import type { Operation } from '../../operations/operation.ts'
import { applyRestore } from './apply.ts'
import { howToRetain } from './claims.ts'
import { diffNamespace, type FieldChange, type NamespaceDiff, ownItems } from './diff.ts'
import { withRefusals } from './dry-run.ts'
import {
  type AnyObject,
  collectionOf,
  type Item,
  isClaim,
  nameOf,
  type Resource,
  restoredFrom,
  typeOf,
} from './objects.ts'
import { planRestore } from './plan.ts'
import { beforeDeletion } from './plan-existing.ts'
import {
  type Contents,
  inVersionsOf,
  readNamespace,
  type Side,
  typeOfResource,
  type Unreadable,
} from './read-namespace.ts'
import { hasReadiness } from './readiness.ts'
import { NotInSnapshotError, notInSnapshot, resolveName, withDependents } from './scope.ts'
import type { Snapshot } from './snapshot.ts'
import type { Outcome, Readiness, RestoreFacts, Step } from './step.ts'
import { readStorage, unclaimedWarnings } from './storage.ts'
import { pathIn, type Target } from './target.ts'
import { readVolumes, reserveVolumes, volumesMissing } from './volumes.ts'
import { waitForWorkloads, waitUntilGone } from './wait.ts'

export interface Sides {
  past: Side & Pick<Snapshot, 'recreated'>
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
  /** The limit for all waiting. With 0, the workloads are not checked. */
  waitMs: number
  /** If false, the restore is only planned. */
  yes: boolean
}

/** What a restore does or did to one object. */
export interface RestoredObject {
  object: string
  action: 'create' | 'overwrite' | 'keep' | 'skip'
  /** How the cluster's object differs from the snapshot's. */
  fields: FieldChange[]
  warnings: string[]
  error?: string
  /** PVCs only: the existing PV that it binds to. */
  volume?: string
  /** Workloads and PVCs only, after the wait. */
  readiness?: Readiness
}

/** @throws HoldfastError `other-cluster` unless that is allowed */
async function isOtherCluster({ past, live, allowsOtherCluster }: Sides): Promise<boolean> {
  const [then, now] = await Promise.all(
    [past.api, live].map(async (api) => (await api.get('/api/v1/namespaces/kube-system')).metadata?.uid),
  )
  if (then === now || allowsOtherCluster) return then !== now
  throw new HoldfastError('other-cluster', `The snapshot was not taken from the cluster at ${live.server}`, {
    remedy: 'Check the context. To use this cluster anyway, add --other-cluster.',
  })
}

async function readBoth(
  { past, live }: Sides,
  then: string,
  now: string,
): Promise<[past: Contents, live: Contents]> {
  const [before, after] = await Promise.all([readNamespace(past, then), readNamespace({ api: live }, now)])
  return [before, await inVersionsOf(live, before, after, now)]
}

/** What changed in a namespace since the snapshot. @throws HoldfastError `other-cluster`, `object-not-found` */
export async function diffWithSnapshot(
  sides: Sides,
  namespace: string,
  showsSecrets: boolean,
): Promise<NamespaceDiff> {
  await isOtherCluster(sides)
  const [past, live] = await readBoth(sides, namespace, namespace)
  if (!past.namespace && !live.namespace)
    throw notInSnapshot(`namespace ${namespace}, and neither does the cluster`)
  return diffNamespace(past, live, showsSecrets)
}

/**
 * Restores a namespace's objects from a snapshot. It is safe to kill and rerun.
 * @throws HoldfastError `other-cluster`, `object-not-found`, `objects-unreadable`, `namespace-terminating`,
 * `volume-missing`
 */
export async function restoreFromSnapshot(
  { report, stop }: Pick<Operation, 'report' | 'stop'>,
  sides: Sides,
  options: RestoreOptions,
): Promise<RestoredObject[]> {
  const namespace = options.as ?? options.namespace
  const isOther = await isOtherCluster(sides)
  const [past, live] = await readBoth(sides, options.namespace, namespace)
  if (!past.namespace) throw notInSnapshot(`namespace ${options.namespace}`)
  if (past.namespace.metadata.deletionTimestamp)
    throw new NotInSnapshotError(
      'namespace-terminating',
      `The snapshot was taken while ${options.namespace} was being deleted`,
      {
        remedy: `Use a backup from before ${past.namespace.metadata.deletionTimestamp}.`,
      },
    )
  const deadlineMs = performance.now() + options.waitMs
  const target: Target = {
    api: sides.live,
    namespace,
    resources: past.resources,
    stop,
    deadlineMs,
    progress: () => {},
  }
  const read = (now: Contents) => readFacts(sides, past, now, options, isOther)
  const facts = await afterDeletions(report, target, { past, live, read }, options)
  const steps = await withRefusals(target, planRestore(facts), options.yes)
  refuseRecreated(sides, past.namespace, facts, steps)
  const outcomes = new Map<Step, Outcome>(steps.map((step) => [step, { error: step.obstacle, warnings: [] }]))
  for (const warning of unclaimedWarnings(facts)) warn(report, printable(warning))
  if (options.yes) {
    const lost = steps.filter(
      ({ action, object, obstacle }) => action === 'create' && isClaim(object) && obstacle,
    )
    if (lost.length > 0)
      throw volumesMissing(lost.map(({ object, obstacle }) => `${nameOf(object)}: ${obstacle}`))
    await asStep(report, 'restore', `Restore objects of ${namespace}`, async (progress) => {
      await reserveVolumes(target, steps)
      await applyRestore({ ...target, progress }, outcomes)
    })
    const pods = objectsOf(past).filter((object) => typeOf(object) === 'pod')
    if (options.waitMs > 0) await reportWait(report, target, outcomes, pods)
  }
  return [...outcomes].map(([step, outcome]) => described(step, outcome))
}

/**
 * A backup of a namespace that GitOps has recreated would restore nothing, and report success. The earlier backup is
 * not a safe default either, because it may be weeks old. Only a later loss shows which one the user means.
 */
function refuseRecreated(
  { past: { recreated } }: Sides,
  namespace: AnyObject,
  { live, named }: RestoreFacts,
  steps: readonly Step[],
): void {
  const { name, uid, creationTimestamp } = namespace.metadata
  const isDeleted = live.get(nameOf(namespace))?.metadata.uid !== uid || named.some((one) => !live.has(one))
  const isChangedSinceRestore =
    steps.some(({ item }) => item.object.metadata.annotations?.[restoredFrom]) &&
    steps.some(({ action }) => ['create', 'overwrite', 'replace'].includes(action))
  if (!recreated || isDeleted || isChangedSinceRestore) return
  const remedy = [
    `To restore the earlier namespace, run \`holdfast backup restore ${recreated.before}\` with the same flags.`,
    'If a chart has generated new passwords, add --overwrite.',
    ...steps.flatMap(({ object, obstacle }) =>
      isClaim(object) && obstacle ? `${nameOf(object)}: ${obstacle}.` : [],
    ),
    `For the current namespace, specify ${recreated.after} instead.`,
  ]
  const message = `Specify a backup: namespace ${name} was recreated at ${creationTimestamp}`
  throw new InvalidInputError(message, [], remedy.join(' '))
}

const objectsOf = ({ items }: Pick<Contents, 'items'>): AnyObject[] => items.map(({ object }) => object)

async function reportWait(
  report: Report,
  target: Target,
  outcomes: ReadonlyMap<Step, Outcome>,
  pastPods: readonly AnyObject[],
): Promise<void> {
  if (![...outcomes].some(([{ item }, { canRetry }]) => canRetry || hasReadiness(item, pastPods))) return
  const hasFailed = () => [...outcomes.values()].some(({ error }) => error !== undefined)
  const judged: Report = (event) =>
    report(
      event.type === 'step-finished' && hasFailed()
        ? { type: 'step-failed', id: event.id, error: 'the restore is incomplete' }
        : event,
    )
  await asStep(judged, 'restore-wait', `Wait for the workloads of ${target.namespace}`, (progress) =>
    waitForWorkloads({ ...target, progress }, outcomes, pastPods),
  )
}

/** The facts once the namespace or the objects that are being deleted are gone. A plan assumes that they are. */
async function afterDeletions(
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
  const going = planRestore(facts).filter(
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

async function readFacts(
  sides: Sides,
  past: Contents,
  live: Contents,
  options: RestoreOptions,
  isOther: boolean,
): Promise<RestoreFacts> {
  const namespace = options.as ?? options.namespace
  const named = options.objects.map((word) => resolveName(past, word))
  const items = inScope(past, live, named)
  const home = past.resources.filter(({ plural }) => plural === 'namespaces').slice(0, 1)
  const liveObjects = [...(live.namespace ? [live.namespace] : []), ...objectsOf(live)]
  return readStorage(sides, past, {
    namespace,
    past: [
      ...(await missingDefinitions(sides, past, items)),
      ...home.map((resource) => ({ resource, object: past.namespace as AnyObject })),
      ...items,
    ],
    live: new Map(liveObjects.map((object) => [nameOf(object), object])),
    chosenVolumes: options.volumes,
    named,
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
    if (!(await live.tryGet(path))) missing.push({ resource, object: await past.api.get<AnyObject>(path) })
  }
  return missing
}

function described({ action, object, fields, warning, volume }: Step, outcome: Outcome): RestoredObject {
  const { kept, error, readiness, missingOwners = [] } = outcome
  const shown = action === 'replace' ? 'overwrite' : action
  return {
    object: nameOf(object),
    action: kept || shown === 'finish' ? 'keep' : shown,
    fields: kept ?? fields,
    warnings: [
      ...(warning && !kept ? [warning] : []),
      ...outcome.warnings,
      ...missingOwners.map((owner) => `its owner ${owner} is missing`),
    ],
    ...(error !== undefined && { error }),
    ...(volume && { volume }),
    ...(readiness && { readiness }),
  }
}
