import { isObject } from '../../base/shape.ts'
import { valueAt } from '../../spec/value-at.ts'
import {
  type AnyObject,
  controllerOf,
  type Item,
  isCopy,
  isFinishedJob,
  isPolicy,
  nameOf,
  podVolumes,
  restoredFrom,
  typeOf,
  type Volume,
} from './objects.ts'
import type { RestoreFacts, Step } from './step.ts'

/** What a restore neither creates nor overwrites, unless the user specifies it. Pure. */

export function planSkip(item: Item, facts: RestoreFacts): Pick<Step, 'warning' | 'obstacle'> | undefined {
  if (facts.named.includes(nameOf(item.object))) return undefined
  if (typeOf(item.object) === 'volumesnapshot.snapshot.storage.k8s.io')
    return { warning: snapshotWarning(item.object, facts) }
  const reason = whySkipped(item, facts) ?? (isCopy(facts) ? whyNotCopied(item, facts) : undefined)
  if (reason) return { warning: `${reason}. Specify it with --object to restore it` }
  const field = facts.live.has(nameOf(item.object)) ? undefined : dataSourceOf(item)
  if (!field) return undefined
  // The application needs this object, so the restore is not complete without it.
  return {
    obstacle: `${loadsData(field)}. Stop the operator, restore this object with --object, then start the operator`,
  }
}

const loadsData = (field: string): string => `its operator could load ${field} again, over the current data`
const runsAgain = 'it requests a one-time action, which its operator would repeat'

/** The API drops the status of a new object, so an operator may see it before the status is restored. */
export function operatorWarning(item: Item, facts: RestoreFacts): string {
  const field = dataSourceOf(item)
  if (isOneTime(item, facts)) return runsAgain
  return field ? loadsData(field) : 'a running operator may treat it as new'
}

function whySkipped(item: Item, facts: RestoreFacts): string | undefined {
  const { object } = item
  const type = typeOf(object)
  if (type === 'pod' && object.spec?.['restartPolicy'] !== 'Always')
    return 'it may have finished since the snapshot, and would run again'
  if (isFinishedJob(object) && expiryOf(object) < facts.nowMs) return 'its TTL has expired'
  if (isOneTime(item, facts)) return runsAgain
  if (hasNewerRelease(object, facts)) return 'Helm has installed or upgraded this release since the snapshot'
  // These may hold the result of an action, such as a backup.
  if (['secret', 'configmap', 'persistentvolumeclaim'].includes(type)) return undefined
  const owners = new Set([item])
  for (const one of owners) {
    const uid = controllerOf(one.object)?.uid
    const owner = uid && facts.past.find((other) => other.object.metadata.uid === uid)
    if (!owner) break
    if (isOneTime(owner, facts) && !facts.named.includes(nameOf(owner.object)))
      return `it is part of ${nameOf(owner.object)}, a one-time action`
    owners.add(owner)
  }
  return undefined
}

const actionKinds =
  /(Backup|Snapshot|Dump|Import|Export|Clone|Migration|Upgrade|Rollback|Restart|Reset|Switchover|Failover|Promotion|Rebalance|Run|Workflow|Job|.Task|Action|ActionSet|Operation|Ops|BackupSession|Request|Order|Challenge|Chaos)$/
const finalState = /^(succeeded|successful|completed?|finished|done|failed|aborted|cancell?ed)$/i
const finishTime = /^(complet(ed|ion)|finish(ed)?|end(ed)?)(At|Time|Timestamp)?$/

/** No API marks such kinds, so this goes by their names and by a status that reports an end. */
function isOneTime(
  { resource, object: { kind, metadata, spec, status = {} } }: Item,
  { past }: RestoreFacts,
): boolean {
  if (!resource.isCustom) return false
  if (/Restor|Recover/.test(kind)) return true
  if (/^(Scheduled|Cron|Recurring|Scaled)/.test(kind) || spec?.['schedule']) return false
  if (actionKinds.test(kind) || valueAt(spec, ['trigger', 'manual']) !== undefined) return true
  const conditions = Array.isArray(status?.conditions) ? status.conditions : []
  const states = [
    status?.phase,
    status?.['state'],
    status?.['status'],
    ...conditions.map((one) => one.status === 'True' && one.type),
  ]
  const hasEnded =
    states.some((state) => typeof state === 'string' && finalState.test(state)) ||
    Object.entries(status ?? {}).some(([key, value]) => value && finishTime.test(key))
  // The status of an application describes its last update: a healthy Argo Rollout is `Completed`.
  const isItsWorkload = ({ object }: Item) =>
    object.apiVersion === 'apps/v1' &&
    object.metadata.ownerReferences?.some(({ uid }) => uid === metadata.uid)
  return hasEnded && !past.some(isItsWorkload)
}

const dataSourceField =
  /^spec\.((bootstrap|init|recover|clone)From\w*|dataSource|clone|(bootstrap|init\w*)\.(recovery|clone|dump)|(\w+\.)*restore(From\w*)?)$/

/** The field that tells an operator to fill a database from a backup. Often only the status records that it has. */
function dataSourceOf({ resource, object }: Item): string | undefined {
  const within = (value: unknown, path: string): string[] => {
    if (!value || valueAt(value, ['enabled']) === false) return []
    const entries = isObject(value) ? Object.entries(value) : undefined
    if (dataSourceField.test(path)) return entries?.length === 0 ? [] : [path]
    return (entries ?? []).flatMap(([key, inner]) => within(inner, `${path}.${key}`))
  }
  return resource.isCustom ? within(object.spec, 'spec')[0] : undefined
}

/** The snapshot controller does not bind a dynamically provisioned content to a new VolumeSnapshot. */
function snapshotWarning({ status }: AnyObject, { snapshotContents }: RestoreFacts): string {
  const name = String(status?.['boundVolumeSnapshotContentName'])
  const why = 'a new VolumeSnapshot would not have its data'
  return snapshotContents.includes(name)
    ? `${why}. That is still in VolumeSnapshotContent ${name}; import its snapshotHandle as a pre-provisioned snapshot`
    : `${why}, and its VolumeSnapshotContent is gone`
}

function releaseOf(object: AnyObject): string | undefined {
  const { name, labels } = object.metadata
  const isRecord =
    object.type === 'helm.sh/release.v1' || (typeOf(object) === 'configmap' && labels?.['owner'] === 'helm')
  return isRecord ? name.replace(/\.v\d+$/, '') : undefined
}

/** Helm takes the highest revision as the current one, so two histories must not mix. */
function hasNewerRelease(record: AnyObject, { past, live }: RestoreFacts): boolean {
  const release = releaseOf(record)
  const isKnown = ({ metadata: { uid, annotations } }: AnyObject): boolean =>
    past.some(({ object }) => [uid, annotations?.[restoredFrom]].includes(object.metadata.uid))
  return (
    release !== undefined && [...live.values()].some((one) => releaseOf(one) === release && !isKnown(one))
  )
}

const routeTypes = /^(ingress\.networking\.k8s\.io|\w+route\.gateway\.networking\.k8s\.io)$/

function whyNotCopied({ object, resource }: Item, { isBeside }: RestoreFacts): string | undefined {
  if (isBeside && releaseOf(object)) return 'it would make `helm uninstall` of the copy delete the original'
  if (podVolumes(object).some(isShared)) return "it would write to the original's storage"
  if (routeTypes.test(typeOf(object))) return "it would take the original's traffic"
  return resource.isCustom && !isPolicy(object)
    ? 'its operator could change or delete what belongs to the original'
    : undefined
}

/** Volume types whose data a copy does not share with the original. */
const ownSources =
  'configMap secret downwardAPI projected emptyDir ephemeral image persistentVolumeClaim'.split(' ')

const isShared = ({ name: _name, ...sources }: Volume): boolean =>
  Object.entries(sources).some(([kind, source]) => !ownSources.includes(kind) && !source?.readOnly)

function expiryOf({ spec, status }: AnyObject): number {
  const times = (status?.conditions ?? []).map(({ lastTransitionTime = '' }) =>
    Date.parse(lastTransitionTime),
  )
  return Math.max(...times) + 1000 * Number(spec?.['ttlSecondsAfterFinished'] ?? Number.POSITIVE_INFINITY)
}
