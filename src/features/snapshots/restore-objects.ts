import { InvalidInputError, messageOf } from '../../base/errors.ts'
import { asStep, type Report, warn } from '../../base/events.ts'
import { mapLimit } from '../../base/pool.ts'
import { printable } from '../../base/printable.ts'
import { blockerIn, isNamespaceUnprepared, isWebhookUnreachable } from '../../kube/api/admission.ts'
import { isKubeReason, isRefusal } from '../../kube/api/api.ts'
import { ignoreKubeReason } from '../../kube/api/api-transport.ts'
import type { Operation } from '../../operations/operation.ts'
import { applyRestore } from './apply.ts'
import { withOneDefault } from './default-class.ts'
import { diffNamespace, type FieldChange, type NamespaceDiff, ownItems } from './diff.ts'
import { checkEarlierBackups } from './earlier-backups.ts'
import type { Sources } from './find-need.ts'
import { isFatal, type Need, readNeeds, whoNeeds } from './needs.ts'
import { type AnyObject, isClaim, nameOf, restoredFrom, typeOf } from './objects.ts'
import { readParts, withParts } from './outside.ts'
import { planObjectRestore } from './plan.ts'
import {
  afterDeletions,
  isOtherCluster,
  objectsOf,
  type RestoreOptions,
  readBoth,
  readFacts,
  type Sides,
} from './read-facts.ts'
import { type Contents, maxConcurrentRequests } from './read-namespace.ts'
import { hasReadiness } from './readiness.ts'
import { NotInSnapshotError, notInSnapshot } from './scope.ts'
import { type Outcome, type Readiness, type RestoreFacts, type Step, warned } from './step.ts'
import { unclaimedWarnings } from './storage.ts'
import { collectionIn, pathIn, type Target } from './target.ts'
import { reserveVolumes, volumesMissing } from './volumes.ts'
import { waitForWorkloads } from './wait.ts'
import { withoutRefused } from './write.ts'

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
 * `volume-missing`, or `invalid-input` if the user has to choose a backup
 */
export async function restoreObjects(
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
  const { planned, unmet } = await planWithNeeds(report, { sides, past, live, facts }, options)
  const steps = await withRefusals(target, planned, options.yes)
  refuseRecreated(sides, past.namespace, facts, steps)
  const searchedAtMs = performance.now()
  await checkEarlierBackups(
    { report, stop },
    {
      findDeleted: sides.past.findDeleted,
      known: [...past.items, ...live.items]
        .filter(({ object }) => !object.metadata.deletionTimestamp)
        .concat(ownItems(past)),
      steps,
      lacksNeeds: unmet.some(isFatal),
    },
  )
  // The search does not count as waiting.
  target.deadlineMs += performance.now() - searchedAtMs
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
  return withUnmet(outcomes, unmet)
}

/** @returns the steps, and the needs that no step can meet */
async function planWithNeeds(
  report: Report,
  sources: Sources,
  options: RestoreOptions,
): Promise<{ planned: Step[]; unmet: Need[] }> {
  const { sides, past, facts } = sources
  const own = planObjectRestore(facts).map((step) => {
    const reason = step.action === 'create' && facts.needed.get(nameOf(step.object))
    return reason ? warned(step, `it was not specified, but ${reason}`) : step
  })
  const accounts = facts.named.length > 0 ? (await readNeeds(sources, own)).accounts : undefined
  const application = { namespace: options.namespace, accounts }
  const parts = await readParts(sides, past.resources, application, facts, (message) =>
    warn(report, printable(message)),
  )
  const { unmet } = await readNeeds(sources, own, [...parts.missing, ...parts.present])
  const all = withParts(own, { parts, unmet }, facts, options.clusterObjects)
  return {
    planned: await mapLimit(all, maxConcurrentRequests, (step) => withOneDefault(sides.live, step)),
    unmet: unmet.filter(({ state }) => state !== 'restorable'),
  }
}

/** A need is reported with its own step if it has one, and otherwise as a skipped object. */
function withUnmet(outcomes: ReadonlyMap<Step, Outcome>, unmet: readonly Need[]): RestoredObject[] {
  const rows = new Map([...outcomes].map(([step, outcome]) => [step.item, described(step, outcome)]))
  for (const need of unmet) {
    const { item } = need
    const object = nameOf(item.object)
    const same = [...rows].find(([one, row]) => row.object === object && one.namespace === item.namespace)
    const row = same?.[1] ?? { object, action: 'skip', fields: [], warnings: [] }
    const text = `${whoNeeds(need)}${item.namespace ? ` in the namespace ${item.namespace}` : ''}, but ${need.reason}`
    if (isFatal(need)) row.error ??= text
    else row.warnings.push(text)
    if (!same) rows.set(item, row)
  }
  return [...rows.values()]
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
      if (steps.some((one) => createsWhatIsMissing(one, message))) return step
      if (isWebhookUnreachable(message)) return warned(step, `it has to wait for a webhook: ${message}`)
      const freed = step.action === 'create' && withoutRefused(step.object, error)
      if (freed) return warned(step, freed.warning)
      return isRefusal(error) ? { ...step, obstacle: message } : step
    }
  })

/** Admission rejects a pod whose class does not exist yet. */
const createsWhatIsMissing = ({ action, object: { kind, metadata } }: Step, message: string): boolean =>
  action === 'create' &&
  [`no ${kind} with name ${metadata.name} was found`, `${kind} "${metadata.name}" not found`].some((text) =>
    message.includes(text),
  )

const usageOf = (claim: AnyObject | undefined): string =>
  JSON.stringify([claim?.spec?.['storageClassName'], claim?.spec?.['resources']])

/** Validation and admission come before the check for an existing name. */
const tryCreate = (target: Target, step: Step): Promise<unknown> =>
  target.api
    .create(`${collectionIn(target, step)}?dryRun=All`, step.object)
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
