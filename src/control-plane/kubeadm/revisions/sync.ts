import { type Report, warn } from '../../../base/events.ts'
import type { SshHost } from '../../../base/exec/ssh.ts'
import { rethrowTooNew } from '../../../base/format.ts'
import { printable } from '../../../base/printable.ts'
import { poolAmong } from '../../../spec/host-roles.ts'
import { exportIn } from '../../../spec/stamps.ts'
import type { ClusterSpec } from '../../../spec/types.ts'
import { writeCluster } from '../../../spec/write.ts'
import { readDeclared } from '../../../state/declared.ts'
import { keys } from '../../../state/store/keys.ts'
import type { StateStore } from '../../../state/store/store.ts'
import type { SpecSync } from '../../control-plane.ts'
import {
  type Revision,
  readSpecCache,
  type SpecCache,
  type SpecContent,
  writeSpecCache,
} from '../host/revision.ts'
import { clusterIn } from '../host/settings.ts'
import type { Access } from '../observe/access.ts'
import { localContent, localSpec, storeRecords, withSuperseded } from './cache.ts'
import { type HostCopy, readCopies } from './copies.ts'
import {
  chooseSpec,
  copiesError,
  descendsFrom,
  describeRevision,
  foreignHostsError,
  isSameRevision,
  newestCopy,
  refuseUnseenChanges,
  sortCopies,
  unrelatedError,
  withOwnLogins,
} from './decide.ts'
import { describeChange, specChanges } from './fields.ts'
import { formerValues, unseenChanges } from './history.ts'
import { legacyRevision, legacySettings, unnumbered } from './legacy.ts'
import { followMoves, movePath, movesSince } from './moves.ts'

export interface SyncContext {
  store: StateStore
  report: Report
  access(cluster: ClusterSpec): Pick<Access, 'masters'>
}

/** The workstation's spec, and the copies on the hosts. */
export interface SpecSurvey {
  cluster: ClusterSpec
  /** Its revision in the state store, for compare-and-swap. */
  storeRevision: number
  cache: SpecCache
  local: SpecContent
  hosts: readonly SshHost[]
  /** One for each reachable host. */
  copies: readonly HostCopy[]
  own: readonly HostCopy[]
  /** Masters and spares at whose address another cluster's node responds. */
  foreign: readonly HostCopy[]
  /** Undefined if Holdfast has never changed the cluster. */
  newest: Revision | undefined
}

/** The declared masters and spares, and those that an unapplied change removes: they still have the spec. */
export function specHolders(
  { access }: SyncContext,
  cluster: ClusterSpec,
  { base }: SpecCache,
): readonly SshHost[] {
  const { hosts = [] } = cluster.spec
  const pool = poolAmong(hosts)
  const leaving = poolAmong(base ? withOwnLogins(clusterIn(base).spec.hosts ?? [], hosts) : []).filter(
    ({ name }) => !pool.some((host) => host.name === name),
  )
  return access({ ...cluster, spec: { ...cluster.spec, hosts: [...pool, ...leaving] } }).masters
}

/** @param known supplies what the settings of an earlier release do not have. Default: those settings, as they are. */
export function newestRevision(own: readonly HostCopy[], known?: SpecContent): Revision | undefined {
  const settings = legacySettings(own)
  return (
    newestCopy(own)?.revision ?? (settings && legacyRevision(settings, known ?? { ...settings, inputs: {} }))
  )
}

/** Changes nothing. @param graceMs see `readCopies` */
export async function surveySpec(context: SyncContext, name: string, graceMs?: number): Promise<SpecSurvey> {
  const { store } = context
  // Read before the hosts, so that a command running next to this one cannot make them look rolled back.
  const cache = await readSpecCache(store, name)
  const { declaration, revisions } = await readDeclared(store, name)
  const { cluster } = declaration
  const hosts = specHolders(context, cluster, cache)
  const copies = hosts.length > 0 ? await readCopies(hosts, graceMs) : []
  const { own, foreign } = sortCopies(copies, cache.base)
  const local = await localContent(store, declaration, cache.base)
  const newest = newestRevision(own, cache.base ?? local)
  // The preflight checks examine the hosts that are about to join.
  const known = [cache.base, newest].flatMap((one) => poolAmong((one && clusterIn(one).spec.hosts) ?? []))
  return {
    ...{ cluster, cache, local, hosts, copies, own, newest },
    storeRevision: revisions[keys.clusterSpec(name)] ?? 0,
    foreign: foreign.filter(({ host }) => known.some((one) => one.name === host)),
  }
}

const bestEffortGraceMs = 500

/**
 * Brings the workstation's copy up to date. Changes nothing on the hosts.
 * @throws HoldfastError `declaration-conflict`, `spec-diverged`, `record-broken`; InvalidInputError for a foreign host
 */
export async function syncSpec(context: SyncContext, name: string, mode: SpecSync): Promise<SpecSurvey> {
  const survey = await surveySpec(context, name, mode === 'best-effort' ? bestEffortGraceMs : undefined)
  const { own, foreign, newest, cache, local } = survey
  if (foreign.length > 0) throw foreignHostsError(name, foreign)
  if (own.length === 0) return survey
  const base = cache.base ?? unnumbered(local)
  const damage = copiesError(name, own)
  if (damage && mode !== 'recovery') throw damage
  if (damage) warn(context.report, `${damage.message}\nContinuing with the newest readable copy.`)
  if (!descendsFrom(newest, base)) {
    // In a recovery, the only survivor may have missed the last change, or have a damaged copy.
    const isRelated = own.some((copy) => (copy.revision ?? copy.settings?.spec)?.lineage === base.lineage)
    const isExpected = isRelated ? mode !== 'strict' || cache.isUndone : cache.isUndone && !newest?.revision
    if (isExpected) return survey
    throw unrelatedError(name, newest, base)
  }
  if (!newest || isSameRevision(newest, cache.base)) return survey
  await pull(context, survey, newest)
  // The new spec may list other masters, which may have a later revision still.
  return newest.revision > 0 ? syncSpec(context, name, mode) : surveySpec(context, name)
}

async function pull({ store, report }: SyncContext, survey: SpecSurvey, newest: Revision): Promise<void> {
  const { cache, local, storeRevision } = survey
  const { name } = survey.cluster.metadata
  const moves = movesSince(cache.base, newest)
  const hosts = followMoves(survey.cluster.spec.hosts ?? [], moves)
  const cluster = { ...survey.cluster, spec: { ...survey.cluster.spec, hosts } }
  const theirs = await localSpec(newest, cluster)
  const choice = chooseSpec(cluster, cache.base ?? (await assumedBase(store, survey)), newest)
  const changes = choice === 'theirs' ? specChanges(cluster, theirs) : []
  const next =
    cache.isFromFile && !cache.base
      ? acceptCreated(cache, cluster, newest)
      : withSuperseded(cache, cache.base ?? local, newest)
  // The base is written last, so that a rerun repeats whatever is missing.
  await storeRecords(store, name, newest, cache.base)
  if (changes.length + moves.length > 0)
    await store.put(keys.clusterSpec(name), writeCluster(choice === 'theirs' ? theirs : cluster), {
      ifRevision: storeRevision,
    })
  await writeSpecCache(store, name, { ...next, base: newest, isUndone: undefined })
  const lines = [...changes.map((change) => describeChange(change)), ...moves.map(movePath).map(printable)]
    .map((line) => `\n  ${line}`)
    .join('')
  if (lines || (cache.base && newest.revision > 0))
    report({
      type: 'note',
      message: `Fetched the spec of ${name} from the cluster: ${describeRevision(newest)}${lines}`,
    })
}

/**
 * `create` may declare a cluster that exists. Its file is checked when the hosts' spec is first fetched.
 * @throws HoldfastError `declaration-conflict`
 */
function acceptCreated(cache: SpecCache, cluster: ClusterSpec, newest: Revision): SpecCache {
  const { file = { declaration: writeCluster(cluster), export: exportIn([]), isForced: false } } = cache
  if (file.isForced) return cache
  refuseUnseenChanges(cluster.metadata.name, unseenChanges(newest, cluster, file.export), newest)
  return { ...cache, file, superseded: formerValues(newest) }
}

/**
 * A file has no history, so it counts as a change to the newest revision. A copy from an earlier release is known to be
 * unchanged only if no command has left a journal.
 */
async function assumedBase(
  store: StateStore,
  { cluster, cache, local, newest }: SpecSurvey,
): Promise<Revision | undefined> {
  if (cache.isFromFile) return newest
  return (await store.list(keys.operations(cluster.metadata.name))).length === 0
    ? unnumbered(local)
    : undefined
}

/** Call it before the workstation's spec is edited, so that the edit can be told from another operator's change. */
export async function recordBase(store: StateStore, cluster: ClusterSpec): Promise<void> {
  const { name } = cluster.metadata
  const { base, isFromFile } = await readSpecCache(store, name)
  if (!base && !isFromFile)
    await writeSpecCache(store, name, { base: unnumbered(await localContent(store, { cluster })) })
}

/** Replaces the workstation's copy, with any unapplied changes. @param base default: the spec itself */
export async function resetSpec(
  store: StateStore,
  cluster: ClusterSpec,
  base: Revision | undefined,
  cache: SpecCache = {},
): Promise<void> {
  const { name } = cluster.metadata
  // A corrupt cache is replaced too.
  const known = await readSpecCache(store, name).catch(rethrowTooNew)
  const history = base && known?.base && withSuperseded(known, known.base, base)
  const hasHistory = known?.base && known.base.lineage === base?.lineage && !known.isFromFile
  if (base) await storeRecords(store, name, base)
  await store.put(keys.clusterSpec(name), writeCluster(cluster))
  await writeSpecCache(store, name, {
    superseded: history?.superseded ?? (base && formerValues(base)),
    firstRevision: hasHistory ? known.firstRevision : base?.revision,
    supersededFields: history?.supersededFields,
    ...cache,
    base: base ?? unnumbered(await localContent(store, { cluster })),
  })
}
