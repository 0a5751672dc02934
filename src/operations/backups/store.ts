import { messageOf } from '../../base/errors.ts'
import type { NewerBackup, OnNewer } from '../../state/backups/backup.ts'
import { readDestination } from '../../state/backups/destination.ts'
import { backupFolder } from '../../state/backups/folder.ts'
import { mirrored } from '../../state/backups/mirrored.ts'
import type { BackupStore } from '../../state/backups/store.ts'
import { tryReadDeclared } from '../../state/declared.ts'
import { isKey } from '../../state/store/keys.ts'
import type { Operation } from '../operation.ts'
import { openAsOperator } from './destination.ts'

/** A cluster's backups, with their copies at its destination. */
export async function backupsOf(operation: Operation, cluster: string): Promise<BackupStore> {
  const own = await ownBackupsOf(operation, cluster)
  const destination = isKey(cluster) ? await readDestination(operation.store, cluster) : undefined
  return mirrored(own, destination && openAsOperator(operation, destination), (error) =>
    operation.report({ type: 'warning', message: messageOf(error) }),
  )
}

/** In this home, unless its cloud keeps them. */
async function ownBackupsOf(operation: Operation, cluster: string): Promise<BackupStore> {
  const { home, store } = operation
  const folder = backupFolder(home)
  const declared = await tryReadDeclared(store, cluster)
  if (declared) return (await operation.cloud(declared.declaration.cluster.spec.cloud)).backups(cluster)
  // A deleted cluster may have been on any cloud.
  const bucket = store.location.startsWith('s3:')
    ? await (await operation.cloud('aws')).backups(cluster)
    : undefined
  const newer: NewerBackup[] = []
  const listed = (await bucket?.list(cluster, (one) => newer.push(one))) ?? []
  return bucket && listed.length + newer.length > 0 ? bucket : folder
}

/** For lists that go on without the backups of a newer release. Names each of them once. */
export function warnOfNewer({ report }: Pick<Operation, 'report'>): OnNewer {
  const named = new Set<string>()
  return ({ id, error }) => {
    if (!named.has(id))
      report({ type: 'warning', message: `${error.message}. It cannot be used (${error.code}).` })
    named.add(id)
  }
}

/** Masters do this too, but not those of earlier releases on AWS. */
export async function pruneBackups(operation: Operation, cluster: string): Promise<void> {
  try {
    await (await backupsOf(operation, cluster)).prune(cluster)
  } catch (error) {
    operation.report({ type: 'warning', message: `Old backups were not removed. ${messageOf(error)}` })
  }
}
