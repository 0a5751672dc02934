import { InvalidInputError } from '../../base/errors.ts'
import { asStep, type Report, warn } from '../../base/events.ts'
import { printable } from '../../base/printable.ts'
import type { Operation } from '../../operations/operation.ts'
import { applyRestore } from './apply.ts'
import { diffNamespace, type FieldChange, type NamespaceDiff } from './diff.ts'
import { withRefusals } from './dry-run.ts'
import { type AnyObject, isClaim, nameOf, restoredFrom, typeOf } from './objects.ts'
import { planRestore } from './plan.ts'
import {
  afterDeletions,
  isOtherCluster,
  objectsOf,
  type RestoreOptions,
  readBoth,
  readFacts,
  type Sides,
} from './read-facts.ts'
import type { Contents } from './read-namespace.ts'
import { hasReadiness } from './readiness.ts'
import { NotInSnapshotError, notInSnapshot } from './scope.ts'
import type { Outcome, Readiness, RestoreFacts, Step } from './step.ts'
import { unclaimedWarnings } from './storage.ts'
import type { Target } from './target.ts'
import { reserveVolumes, volumesMissing } from './volumes.ts'
import { waitForWorkloads } from './wait.ts'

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
