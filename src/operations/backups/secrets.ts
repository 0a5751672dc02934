import { createReadStream } from 'node:fs'
import { rm } from 'node:fs/promises'
import { HoldfastError, messageOf } from '../../base/errors.ts'
import { plainCopyIn } from '../../base/system/plain-copies.ts'
import { derivedKey } from '../../state/backups/age.ts'
import type { Backup } from '../../state/backups/backup.ts'
import { backupFolder, diskFullError } from '../../state/backups/folder.ts'
import { backupPrivateKey } from '../../state/backups/operator-key.ts'
import { unpackSnapshot } from '../../state/backups/snapshot-file.ts'
import { recordIn, unsealState } from '../../state/backups/state.ts'
import type { BackupSource } from '../../state/backups/store.ts'
import { ensureClusterPki } from '../../state/pki/cluster-pki.ts'
import {
  readSecretsKeys,
  type SecretsKey,
  secretsKeysFormat,
  withAdopted,
} from '../../state/pki/secrets-keys.ts'
import { keys } from '../../state/store/keys.ts'
import { changeRecord } from '../../state/store/store.ts'
import type { Cluster, Operation } from '../operation.ts'
import { keepDecrypted, takeDecrypted, withStored } from './downloads.ts'

/** A backup's location, and its private key file if the key is not in HOLDFAST_HOME. */
export interface BackupAccess {
  source: BackupSource
  keyFile?: string
}

/**
 * Returns the encryption keys that a backup needs and the cluster lacks: the backup may predate a rotation, or belong
 * to an earlier cluster. A single unreadable Secret keeps every apiserver from becoming ready. Changes nothing.
 * @throws HoldfastError `backup-key-missing`, `backup-key-wrong`, `backup-damaged`, `secrets-key-damaged`
 */
export async function missingSecretsKeys(
  operation: Operation,
  backup: Backup,
  access: BackupAccess,
): Promise<SecretsKey[]> {
  if (backup.etcd !== 'main') return []
  const present = (await readSecretsKeys(operation.store, backup.cluster))?.keys ?? []
  const isLacking = (name: string): boolean => !present.some((key) => key.name === name)
  try {
    return (await keysOf(operation, backup, access)).filter(({ name }) => isLacking(name))
  } catch (error) {
    const isLocked = error instanceof HoldfastError && error.code.startsWith('backup-key-')
    if (!isLocked || access.keyFile !== undefined) throw error
    const needed = backup.secretsKeys ?? (await withStored(operation, access.source, backup, keyNamesIn))
    if (!needed.some(isLacking)) return []
    throw new HoldfastError(
      error.code === 'backup-key-wrong' ? 'backup-key-wrong' : 'backup-key-missing',
      `The Secrets in backup ${backup.id} need an encryption key that only the backup has. ${error.message}`,
      { remedy: 'Specify the private backup key file with --key.' },
    )
  }
}

/** Agents write all keys to their machines when they restart. */
export async function adoptSecretsKeys(
  { store }: Operation,
  cluster: string,
  adopted: readonly SecretsKey[],
): Promise<void> {
  if (adopted.length === 0) return
  await ensureClusterPki(store, cluster)
  await changeRecord(store, keys.secretsKeys(cluster), secretsKeysFormat, (now) => withAdopted(now, adopted))
}

/** Older backups store the encryption keys in plain text. */
async function keysOf(
  { home }: Operation,
  backup: Backup,
  { source, keyFile }: BackupAccess,
): Promise<readonly SecretsKey[]> {
  const sealed = await source.state(backup)
  const text =
    sealed === undefined
      ? await backupFolder(home).secretsKeys(backup)
      : recordIn(await unsealState(sealed, backup, await backupPrivateKey(home, keyFile)), keys.secretsKeys)
  if (text === undefined) return []
  const record = secretsKeysFormat.tryParse(text, `The encryption key in backup ${backup.id}`)
  if (record) return record.keys
  throw new HoldfastError(
    'secrets-key-damaged',
    `The encryption key in backup ${backup.id} of ${backup.cluster} is corrupt`,
    { remedy: 'Use another copy of the backups, or another backup.' },
  )
}

/** For backups whose record does not list the keys. Free database pages may mention keys that are no longer needed. */
async function keyNamesIn(snapshot: string): Promise<string[]> {
  const prefix = /k8s:enc:secretbox:v1:(key-[0-9a-f]{16}):/g
  const longestPrefix = 64
  const names = new Set<string>()
  let text = ''
  for await (const chunk of createReadStream(snapshot, 'latin1')) {
    text = text.slice(-longestPrefix) + chunk
    for (const [, name = ''] of text.matchAll(prefix)) names.add(name)
  }
  return [...names]
}

/**
 * The private key that decrypts a backup's snapshot: the cluster's own if it still has it, otherwise the operator's.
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

/** Provides the verified, decrypted snapshot. The caller holds the cluster's lock, or passes its own `file`. */
export async function withPlainSnapshot<T>(
  operation: Operation,
  cluster: Cluster,
  backup: Backup,
  access: BackupAccess & { file?: string },
  use: (file: string) => Promise<T>,
): Promise<T> {
  const key = await snapshotKey(operation, cluster, backup, access)
  const file = access.file ?? plainCopyIn(operation.home.dir)
  return withDecrypted(operation, backup, { source: access.source, key, file }, use)
}

interface Decryption {
  source: BackupSource
  /** See `snapshotKey`. */
  key: string | undefined
  file: string
  /** `use` only reads the file, and a restore follows, which reuses it. See `keepingDownloads`. */
  isCheck?: boolean
}

export async function withDecrypted<T>(
  operation: Pick<Operation, 'home'>,
  backup: Backup,
  { source, key, file, isCheck }: Decryption,
  use: (file: string) => Promise<T>,
): Promise<T> {
  if (key === undefined || !backup.encrypted) return withStored(operation, source, backup, use)
  const failure = (error: unknown): HoldfastError =>
    diskFullError(operation.home.dir, error) ??
    new HoldfastError('backup-damaged', `Backup ${backup.id} cannot be decrypted: ${messageOf(error)}`, {
      remedy: 'Check the key, or use another backup.',
    })
  try {
    if (!(await takeDecrypted(operation, backup, file)))
      await withStored(operation, source, backup, (stored) =>
        unpackSnapshot(key, backup, stored, file).catch((error: unknown) => Promise.reject(failure(error))),
      )
    if (isCheck) await keepDecrypted(operation, backup, file)
    return await use(file)
  } finally {
    await rm(file, { force: true })
  }
}
