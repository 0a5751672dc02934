import { HoldfastError, InvalidInputError, messageOf } from '../../base/errors.ts'
import { warn } from '../../base/events.ts'
import { retentionOf } from '../../spec/backups.ts'
import { type Backup, byAge, failIfUnreadable } from '../../state/backups/backup.ts'
import { readDestination } from '../../state/backups/destination.ts'
import { openAsOperator } from '../../state/backups/operator.ts'
import { expiredBackups } from '../../state/backups/retention.ts'
import type { BackupStore } from '../../state/backups/store.ts'
import { tryReadDeclared } from '../../state/declared.ts'
import { keys } from '../../state/store/keys.ts'
import { restoringFormat, undoFormat } from '../../state/store/marks.ts'
import { readRecord } from '../../state/store/store.ts'
import { type Operation, throwIfStopped } from '../operation.ts'
import { ownBackups } from './store.ts'

export interface DeletedBackup {
  backup: Backup
  copies: { location: string; deleted: boolean; error?: string }[]
}

/**
 * Warns about what is lost with a backup and, with `apply`, deletes its copies. A copy that cannot be deleted
 * does not block the others, because a bucket may deny deletion on purpose.
 * @throws HoldfastError `backup-not-found`, `backups-unavailable`, `invalid-input`, before anything is deleted
 */
export async function deleteBackup(
  operation: Operation,
  cluster: string,
  id: string,
  apply: boolean,
): Promise<DeletedBackup> {
  const destination = await readDestination(operation.store, cluster)
  const stores = [
    await ownBackups(operation, cluster),
    ...(destination ? [openAsOperator(operation, destination)] : []),
  ]
  const lists = stores.map(async (store) =>
    (await store.list(cluster, failIfUnreadable(id))).map((backup) => ({ store, backup })),
  )
  const all = (await Promise.all(lists)).flat()
  // Another cluster may have taken a backup in the same second. The cluster's own location comes first.
  const backup = all.find((one) => one.backup.id === id)?.backup
  const found = all.filter((one) => one.backup.id === id && one.backup.uuid === backup?.uuid)
  if (!backup) {
    throw new HoldfastError('backup-not-found', `Cluster ${cluster} has no backup ${JSON.stringify(id)}`, {
      remedy: `List them with \`holdfast backup list ${cluster}\`.`,
    })
  }
  const isUnneeded = await unneededBy(operation, cluster)
  const beside = (store: BackupStore): Backup[] =>
    all.flatMap((one) => (one.store === store ? one.backup : []))
  if (found.some((one) => !one.backup.manual && !isUnneeded(one.backup, beside(one.store))))
    throw new InvalidInputError(
      `${id} is an automatic backup`,
      [],
      'It expires according to `backups.retention`. To delete it earlier, shorten that first.',
    )
  await refuseInUse(operation, backup)
  warn(
    operation.report,
    describeLoss(
      backup,
      all.map((one) => one.backup),
    ),
  )
  const copies: DeletedBackup['copies'] = []
  for (const { store, backup: copy } of found) {
    throwIfStopped(operation)
    const error = apply ? await store.remove(copy).then(() => undefined, messageOf) : undefined
    copies.push({ location: copy.onMaster ?? store.location, deleted: apply && error === undefined, error })
  }
  return { backup, copies }
}

/** Whether an automatic backup would have expired if it had been taken with the retention that is declared now. */
async function unneededBy(
  { store }: Operation,
  cluster: string,
): Promise<(backup: Backup, among: readonly Backup[]) => boolean> {
  // Manual backups can be deleted without a readable spec.
  const declared = await tryReadDeclared(store, cluster).catch(() => undefined)
  if (!declared) return () => false
  const retention = retentionOf(declared.declaration.cluster.spec)
  return ({ uuid, id }, among) =>
    expiredBackups(
      among.map((one) => ({ ...one, retention })),
      Date.now(),
    ).some((one) => one.uuid === uuid && one.id === id)
}

/** The IDs of the backups that an unfinished restore needs. */
export async function backupsInUse({ store }: Operation, cluster: string): Promise<string[]> {
  const restoring = await readRecord(store, keys.restoring(cluster), restoringFormat)
  const undo = await readRecord(store, keys.undo(cluster), undoFormat)
  return [restoring?.backup, undo?.backup, undo?.before].flatMap((id) => id ?? [])
}

async function refuseInUse(operation: Operation, { cluster, id }: Backup): Promise<void> {
  if ((await backupsInUse(operation, cluster)).includes(id))
    throw new InvalidInputError(
      `An unfinished restore of ${cluster} needs ${id}`,
      [],
      'Rerun the restore to finish it first.',
    )
}

function describeLoss(backup: Backup, all: readonly Backup[]): string {
  const { id, cluster, uuid, etcd, takenAt } = backup
  const others = all.filter((one) => one.uuid === uuid && one.etcd === etcd && one.id !== id).sort(byAge)
  const nearest = [others.find((one) => one.id < id), others.findLast((one) => one.id > id)].flatMap(
    (one) => one?.id ?? [],
  )
  const left =
    nearest.length > 0 ? `Nearest remaining: ${nearest.join(', ')}.` : 'No other backup of it was found.'
  return `Without ${id}, you cannot restore etcd ${etcd} of ${cluster} to ${takenAt}. ${left}`
}
