import { join } from 'node:path'
import { HoldfastError } from '../../base/errors.ts'
import { writeDurably } from '../../base/system/files.ts'
import { timestamp } from '../../base/time-limit.ts'
import { type Revision, readSpecCache } from '../../control-plane/kubeadm/host/revision.ts'
import { clusterIn } from '../../control-plane/kubeadm/host/settings.ts'
import { localContent, localSpec } from '../../control-plane/kubeadm/revisions/cache.ts'
import { readCopies } from '../../control-plane/kubeadm/revisions/copies.ts'
import {
  copiesError,
  descendsFrom,
  describeRevision,
  foreignHostsError,
  newestCopy,
  sortCopies,
  unrelatedError,
  workstation,
} from '../../control-plane/kubeadm/revisions/decide.ts'
import { specChanges } from '../../control-plane/kubeadm/revisions/fields.ts'
import { unnumbered } from '../../control-plane/kubeadm/revisions/legacy.ts'
import { authorNow, storeRevision } from '../../control-plane/kubeadm/revisions/publish.ts'
import {
  newestRevision,
  resetSpec,
  type SpecSurvey,
  surveySpec,
} from '../../control-plane/kubeadm/revisions/sync.ts'
import { hostsOf } from '../../spec/host-roles.ts'
import { newRecycleBin } from '../../spec/recycle-bin.ts'
import type { ClusterSpec } from '../../spec/types.ts'
import { writeCluster } from '../../spec/write.ts'
import { readDeclared, tryReadDeclared } from '../../state/declared.ts'
import { checkWritable } from '../../state/store/open.ts'
import { withOperationLock } from '../lock.ts'
import type { Operation } from '../operation.ts'

/**
 * Replaces this workstation's spec with the cluster's. Needs neither the API nor a majority of the masters.
 * @param from first stores this host's copy on all reachable masters and spares, as a new revision
 * @returns a description of the revision
 * @throws HoldfastError `machine-not-found`, `no-master`, `record-broken`, `spec-diverged`
 */
export async function syncCluster(
  operation: Operation,
  name: string,
  from: string | undefined,
): Promise<string> {
  hostsOf((await readDeclared(operation.store, name)).declaration.cluster)
  const { context } = (await operation.hostsProvider()).revisions
  const sync = async (): Promise<string> => {
    const survey = await surveySpec(context, name)
    if (survey.foreign.length > 0) throw foreignHostsError(name, survey.foreign)
    const revision = from === undefined ? trustedRevision(survey) : chosenRevision(survey, from)
    const cluster = await localSpec(revision, survey.cluster)
    await saveUnapplied(operation, cluster)
    if (from !== undefined) await storeRevision(context, survey, revision)
    await resetSpec(operation.store, cluster, revision)
    return describeRevision(revision)
  }
  return withOperationLock(operation, name, sync, { spec: 'ignore' })
}

function trustedRevision({ cluster, own, newest, local }: SpecSurvey): Revision {
  const { name } = cluster.metadata
  const damage = copiesError(name, own)
  if (damage) throw damage
  // A released cluster has no spec, and cannot be adopted while its API is down.
  if (own.length > 0) return newest ?? { ...unnumbered(local), author: 'this workstation' }
  throw new HoldfastError('no-master', `No reachable master or spare of ${name} has its spec`, {
    remedy: 'Check that you can `ssh` to them.',
  })
}

/** Its number is above all others, so that offline hosts and other workstations follow it. */
function chosenRevision({ own, cache: { base } }: SpecSurvey, from: string): Revision {
  const sources = [...own, { host: workstation, revision: base }].filter(({ revision }) => revision?.revision)
  const chosen = sources.find(({ host }) => host === from)?.revision
  if (!chosen)
    throw new HoldfastError('machine-not-found', `No readable copy of the spec found on "${from}"`, {
      remedy: `Nothing was changed. Readable copies: ${sources.map(({ host }) => host).join(', ') || 'none'}.`,
    })
  const known = [...sources.map(({ revision }) => revision), ...own.map(({ settings }) => settings?.spec)]
  return { ...chosen, author: authorNow(), revision: 1 + Math.max(...known.map((one) => one?.revision ?? 0)) }
}

/** Call it before the workstation's spec is replaced. */
export async function saveUnapplied({ store, home, report }: Operation, next: ClusterSpec): Promise<void> {
  const { name } = next.metadata
  // `host adopt` also replaces corrupt records.
  const present = (await tryReadDeclared(store, name).catch(() => undefined))?.declaration.cluster
  const base = (await readSpecCache(store, name).catch(() => undefined))?.base
  const known = [next, ...(base ? [clusterIn(base)] : [])]
  if (!present || known.some((one) => specChanges(one, present).length === 0)) return
  const file = join(home.dir, `${name}-unapplied-${timestamp().replace(/\W/g, '')}.yaml`)
  await writeDurably(file, writeCluster(present))
  report({ type: 'note', message: `Saved the local spec, with its unapplied changes, to ${file}` })
}

/** `create` may declare hosts that already run a cluster. That cluster is not new, so it keeps what it has. */
export async function defaultRecycleBin(
  operation: Operation,
  given: ClusterSpec,
): Promise<ClusterSpec['spec']['recycleBin']> {
  const { masters } = (await operation.hostsProvider()).access(given)
  // The plan reports hosts that cannot be read.
  const { own } = sortCopies(await readCopies(masters).catch(() => []), undefined)
  const revision = newestCopy(own)?.revision
  return own.length === 0 ? newRecycleBin : revision && clusterIn(revision).spec.recycleBin
}

/**
 * Gives a workstation that does not know a cluster, such as a CI job, the spec from the hosts that a file lists. Does
 * nothing if they have none. @throws HoldfastError if none of them is reachable; see also `syncSpec`
 */
export async function fetchCluster(operation: Operation, given: ClusterSpec): Promise<void> {
  const { store } = operation
  const { name } = given.metadata
  const { masters } = (await operation.hostsProvider()).access(given)
  const copies = await readCopies(masters)
  // Fails with the reason, such as an unknown host key.
  if (copies.length === 0) await masters[0]?.run(['true'])
  const { own } = sortCopies(copies, undefined)
  const file = unnumbered(await localContent(store, { cluster: given }))
  const [newest, damage] = [newestRevision(own, file), copiesError(name, own)]
  if (damage) throw damage
  if (!newest) return
  if (!descendsFrom(newest, file)) throw unrelatedError(name, newest, file)
  await checkWritable(store)
  await resetSpec(store, await localSpec(newest, given), newest, { isFromFile: true })
}
