import { rm, stat } from 'node:fs/promises'
import { HoldfastError, messageWithRemedy } from '../../base/errors.ts'
import { partsOf } from '../../base/exec/local.ts'
import { retentionOf } from '../../spec/backups.ts'
import { type SecretsKey, secretsKeysFormat } from '../pki/secrets-keys.ts'
import { parseStoredCluster } from '../store/declarations.ts'
import { keys } from '../store/keys.ts'
import type { StateStore } from '../store/store.ts'
import { derivedKey, publicHalfOf } from './age.ts'
import type { Backup, Encrypted, TakenBackup } from './backup.ts'
import { NotCopiedError } from './mirrored.ts'
import { packSnapshot, type SnapshotChecksums } from './snapshot-file.ts'
import { type ClusterState, readState, recordIn, sealState } from './state.ts'
import { type BackupStore, backupCorrupt } from './store.ts'

export interface Keeper {
  backups: BackupStore
  store: StateStore
  /** The operators' public backup keys. */
  publicPems: readonly string[]
  /** Used instead of the encryption key if the state store has none. */
  clusterKey?: SecretsKey
}

/** An encrypted snapshot that has not been added as a backup yet. */
export interface Draft {
  file: string
  checksums: SnapshotChecksums
  encrypted: Encrypted
}

/**
 * Compresses and encrypts a snapshot, encrypts a copy of the state store, and adds them to the backups.
 * @returns the backup as it is stored
 * @throws HoldfastError, those of `keepDraft`
 */
export async function keepBackup(keeper: Keeper, taken: TakenBackup, snapshot: string): Promise<Backup> {
  const draft = await encryptSnapshot(keeper, taken.cluster, partsOf(snapshot), `${snapshot}.age`)
  return keepDraft(keeper, taken, draft)
}

const secretsKeysIn = (state: ClusterState): readonly SecretsKey[] =>
  secretsKeysFormat.tryParse(recordIn(state, keys.secretsKeys) ?? '', 'The encryption key')?.keys ?? []

/** The cluster's encryption key can also decrypt the snapshot, so a restore rarely needs the operator's backup key. */
export async function encryptSnapshot(
  { store, publicPems, clusterKey }: Omit<Keeper, 'backups'>,
  cluster: string,
  snapshot: AsyncIterable<Buffer>,
  file: string,
): Promise<Draft> {
  const [own = clusterKey] = secretsKeysIn(await readState(store, cluster))
  const recipients = own ? [...publicPems, publicHalfOf(derivedKey(own.secret))] : publicPems
  try {
    const { stored: sha256, ...checksums } = await packSnapshot(recipients, snapshot, file)
    const { size } = await stat(file)
    return {
      file,
      checksums,
      encrypted: { sha256, sizeBytes: size, compression: 'zstd', ...(own && { secretsKey: own.name }) },
    }
  } catch (error) {
    await rm(file, { force: true })
    throw error
  }
}

/**
 * Adds the draft to the backups, with a state store copy that only the operator can decrypt. Removes the draft's file.
 * @throws HoldfastError `backup-not-taken`, and those of `BackupStore.add`
 */
export async function keepDraft(
  { backups, store, publicPems }: Keeper,
  { snapshotIndex, ...taken }: TakenBackup,
  { file, checksums, encrypted }: Draft,
): Promise<Backup> {
  const { cluster, id } = taken
  try {
    const state = await readState(store, cluster)
    const names = secretsKeysIn(state).map(({ name }) => name)
    // A rotation may end between the snapshot and this copy. The snapshot's Secrets could then never be read.
    if (taken.secretsKeys?.some((name) => !names.includes(name))) {
      throw new HoldfastError('backup-not-taken', `The encryption key was rotated during backup ${id}`, {
        remedy: 'Take another backup.',
      })
    }
    // What was encrypted must be what the agent has verified. In the local cloud, it came through a socket.
    // The size matters too: a file that has lost etcd's checksum hashes to exactly that value.
    const { plain, etcd, sizeBytes } = checksums
    if (sizeBytes !== taken.sizeBytes || ![etcd, plain].includes(taken.sha256))
      throw backupCorrupt(taken, file)
    const declared = recordIn(state, keys.clusterSpec)
    const spec =
      declared === undefined ? undefined : parseStoredCluster(declared, keys.clusterSpec(cluster)).spec
    const backup: Backup = {
      ...(taken.etcd === 'main' && { secretsKeys: names }),
      ...taken,
      sha256: plain,
      retention: spec?.backups?.retention && retentionOf(spec),
      encrypted,
    }
    const sealed = await sealState(state, backup, publicPems, snapshotIndex)
    // The caller of a manual backup needs it even without its copy. Agents report the failure of a scheduled one.
    return await backups.add(backup, file, sealed, encrypted.sha256).then(
      () => backup,
      (error: unknown) =>
        backup.manual && error instanceof NotCopiedError
          ? { ...backup, copyError: messageWithRemedy(error) }
          : Promise.reject(error),
    )
  } finally {
    await rm(file, { force: true })
  }
}
