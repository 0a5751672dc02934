import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { HoldfastError, messageOf } from '../../base/errors.ts'
import { decryptFile, derivedKey } from '../../state/backups/age.ts'
import type { Backup } from '../../state/backups/backup.ts'
import { noRoom } from '../../state/backups/folder.ts'
import { backupPrivateKey } from '../../state/backups/operator-key.ts'
import { unsealState } from '../../state/backups/state.ts'
import type { Cluster, Operation } from '../operation.ts'
import type { BackupAccess } from './secrets.ts'

/**
 * The private key that opens a backup's snapshot: the cluster's own if it still has it, otherwise the operator's.
 * Undefined if the snapshot is not encrypted.
 * @throws HoldfastError `backup-key-missing`, `backup-key-wrong`
 */
export async function snapshotKey(
  operation: Operation,
  cluster: Cluster,
  backup: Backup,
  { source, keyFile }: BackupAccess,
): Promise<string | undefined> {
  const { encrypted } = backup
  if (!encrypted) return undefined
  const keys = await (await cluster.controlPlane()).snapshotKeys()
  const own = keys.find(({ name }) => name === encrypted.secretsKey)
  if (own) return derivedKey(own.secret)
  const key = await backupPrivateKey(operation.home, keyFile)
  // This verifies the key without downloading the snapshot.
  const sealed = await source.state(backup)
  if (sealed !== undefined) await unsealState(sealed, backup, key)
  return key
}

/** Provides the verified snapshot as etcd wrote it. The caller holds the cluster's lock. */
export async function withPlainSnapshot<T>(
  operation: Operation,
  cluster: Cluster,
  backup: Backup,
  access: BackupAccess,
  use: (file: string) => Promise<T>,
): Promise<T> {
  const key = await snapshotKey(operation, cluster, backup, access)
  if (key === undefined) return access.source.withSnapshot(backup, use)
  // The name is fixed, so that the next attempt removes the file of one that was killed.
  const file = join(operation.home.dir, `restoring-${backup.cluster}.db`)
  const failure = (error: unknown): HoldfastError =>
    noRoom(operation.home.dir, error) ??
    new HoldfastError('backup-damaged', `Backup ${backup.id} cannot be decrypted: ${messageOf(error)}`, {
      remedy: 'Check the key, or use another backup.',
    })
  try {
    await access.source.withSnapshot(backup, (stored) =>
      decryptFile(key, stored, file).catch((error: unknown) => Promise.reject(failure(error))),
    )
    return await use(file)
  } finally {
    await rm(file, { force: true })
  }
}
