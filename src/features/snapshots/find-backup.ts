import { HoldfastError, InvalidInputError, interrupted, messageOf } from '../../base/errors.ts'
import { warn } from '../../base/events.ts'
import { hasObject, type SnapshotIndex } from '../../kube/etcd/snapshot-index.ts'
import type { Operation } from '../../operations/operation.ts'
import { type Backup, byAge } from '../../state/backups/backup.ts'
import { isFromFuture } from '../../state/backups/retention.ts'
import { whenTaken } from './choose-backup.ts'

/** What a backup must contain. */
export interface Wanted {
  namespace: string
  /** In kubectl notation. Empty for the whole namespace. */
  objects: readonly string[]
}

export interface Search extends Wanted, Pick<Operation, 'report' | 'stop'> {
  cluster: string
  backups: readonly Backup[]
  /** Undefined if the backup has no index, or it cannot be read. */
  storedIndex(backup: Backup): Promise<SnapshotIndex | undefined>
  /** Downloads the snapshot. */
  buildIndex(backup: Backup): Promise<SnapshotIndex>
}

export interface Found {
  backup: Backup
  /** If `backup` has a recreated namespace, the last backup of the earlier one. */
  earlier?: Backup | undefined
}

/** Most namespaces were never recreated, so the search for an earlier one limits its downloads. */
const maxExtraBytes = 1e9
const indexesAtOnce = 4

/** The plurals and short names of built-in resources, where their paths in etcd do not show them. */
const aliases: Record<string, string[]> = {
  configmaps: ['cm'],
  controllers: ['replicationcontrollers', 'rc'],
  cronjobs: ['cj'],
  daemonsets: ['ds'],
  deployments: ['deploy'],
  horizontalpodautoscalers: ['hpa'],
  ingress: ['ingresses', 'ing'],
  limitranges: ['limits'],
  networkpolicies: ['netpol'],
  persistentvolumeclaims: ['pvc'],
  poddisruptionbudgets: ['pdb'],
  pods: ['po'],
  replicasets: ['rs'],
  resourcequotas: ['quota'],
  serviceaccounts: ['sa'],
  'services/endpoints': ['ep'],
  'services/specs': ['services', 'svc'],
  statefulsets: ['sts'],
}
const builtInGroup = /^(apps|batch|autoscaling|policy|.*\.k8s\.io)$/
const objectForm = /^([^/.]+)(?:\.([^/]+))?\/(.+)$/

/** As in kubectl, a built-in resource takes precedence over a custom one with the same name. */
function hasNamed(index: SnapshotIndex, namespace: string, word: string): boolean {
  const [, type = '', group] = objectForm.exec(word.toLowerCase()) ?? []
  const spellings = [type, `${type}s`, `${type}es`, type.replace(/y$/, 'ies')]
  const paths = Object.keys({ ...aliases, ...index.resources }).filter((path) =>
    [path.replace(/.*\//, ''), ...(aliases[path] ?? []), ...(index.resources[path] ?? [])].some((name) =>
      spellings.includes(name),
    ),
  )
  const builtIn = paths.filter((path) => !path.includes('.') && (!group || builtInGroup.test(group)))
  const custom = paths.filter((path) => (group ? path.startsWith(`${group}/`) : builtIn.length === 0))
  const name = word.slice(word.indexOf('/') + 1)
  return (custom.length > 0 ? custom : builtIn).some((path) => hasObject(index, path, namespace, name))
}

/** The namespace, if it is not terminating and has all the objects. */
export function matchIn(index: SnapshotIndex, { namespace, objects }: Wanted) {
  const found = index.namespaces.find(({ name, isTerminating }) => name === namespace && !isTerminating)
  return found && objects.every((word) => hasNamed(index, namespace, word)) ? found : undefined
}

/** Yields each backup with its stored index, if that is enough for this search. */
export async function* withIndexes(search: Search, backups: readonly Backup[]) {
  for (let at = 0; at < backups.length; at += indexesAtOnce) {
    const some = backups.slice(at, at + indexesAtOnce)
    const indexes = await Promise.all(some.map(search.storedIndex))
    for (const backup of some) {
      if (search.stop.aborted) throw interrupted('Nothing was changed.')
      const index = indexes.shift()
      const needsObjects = search.objects.length > 0 && index && matchIn(index, { ...search, objects: [] })
      yield { backup, stored: needsObjects && index.objects === undefined ? undefined : index }
    }
  }
}

export const skipped = ({ report }: Search, { id }: Backup, reason: string): undefined =>
  void warn(report, `Skipped backup ${id}: ${reason}`)

/**
 * The newest backup that has the namespace and the objects, none of them terminating. They may have been deleted and
 * recreated several times, so every newer backup is checked. Warns about each one that cannot be read.
 * @throws HoldfastError `backup-not-found`, `object-not-found`, or the newest backup's error if none can be read
 */
export async function findBackup(search: Search): Promise<Found> {
  const { cluster, namespace, objects } = search
  const malformed = objects.find((word) => !objectForm.test(word))
  if (malformed !== undefined)
    throw new InvalidInputError(
      `--object: ${JSON.stringify(malformed)} is not valid`,
      [],
      'Use TYPE/NAME, such as secret/db.',
    )
  const all = search.backups.filter(({ etcd }) => etcd === 'main').sort(byAge)
  const future = all.filter((backup) => isFromFuture(backup, Date.now()))
  for (const backup of future) skipped(search, backup, 'it is dated in the future. Check the clocks.')
  const backups = all.slice(future.length)
  const errors: unknown[] = []
  for await (const { backup, stored } of withIndexes(search, backups)) {
    const index =
      stored ??
      (await search.buildIndex(backup).catch((error: unknown) => {
        errors.push(error)
        return skipped(search, backup, messageOf(error))
      }))
    const match = index && matchIn(index, search)
    if (match) return { backup, earlier: await findEarlier(search, backup, match.createRevision) }
  }
  const oldest = backups.at(-1)
  if (!oldest)
    throw new HoldfastError('backup-not-found', `${cluster} has no backups`, {
      remedy: 'Specify a snapshot file, or another cluster with --cluster.',
    })
  if (errors.length === backups.length) throw errors[0]
  const what = `${objects.length > 0 ? `${objects.join(' and ')} in ` : ''}namespace ${namespace}`
  const apart = objects.length > 1 ? ', or restore the objects one by one' : ''
  throw new HoldfastError(
    'object-not-found',
    `No ${errors.length > 0 ? 'readable ' : ''}backup of ${cluster} has ${what}`,
    {
      remedy: `Check the spelling${apart}. The oldest backup was ${whenTaken(oldest.takenAt)}. Backups taken during a deletion do not count.`,
    },
  )
}

/** A GitOps tool recreates a deleted namespace within minutes, without its data. The next backup has the new one. */
async function findEarlier(
  search: Search,
  chosen: Backup,
  createRevision: number,
): Promise<Backup | undefined> {
  const { report, namespace } = search
  const earlier = search.backups
    .filter(
      ({ etcd, uuid, revision }) => etcd === 'main' && uuid === chosen.uuid && revision < createRevision,
    )
    .filter((backup) => byAge(chosen, backup) < 0)
    .sort(byAge)
  let downloadedBytes = 0
  for await (const { backup, stored } of withIndexes(search, earlier)) {
    const which = `${backup.id}, ${whenTaken(backup.takenAt)}`
    if (!stored && downloadedBytes > maxExtraBytes)
      return void warn(
        report,
        `Stopped looking for an earlier namespace ${namespace} at ${which}: it has no usable index.`,
      )
    if (!stored) downloadedBytes += backup.sizeBytes
    const index =
      stored ??
      (await search.buildIndex(backup).catch((error: unknown) => skipped(search, backup, messageOf(error))))
    if (!index || !matchIn(index, search)) continue
    warn(
      report,
      `Namespace ${namespace} was deleted and recreated, and ${chosen.id} has the new one. ` +
        `The last backup of the earlier one is ${which}. To use it, rerun this command with that ID.`,
    )
    return backup
  }
  return undefined
}

/** The same warning for `latest`. It is skipped if that backup has no index. */
export async function checkLatest(search: Search, latest: Backup): Promise<void> {
  const index = await search.storedIndex(latest)
  const match = index && matchIn(index, search)
  if (match) await findEarlier(search, latest, match.createRevision)
}
