import { mkdir, readFile, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { HoldfastError, hasCode, InvalidInputError, isErrno, messageOf } from '../../base/errors.ts'
import { asStep, type Progress } from '../../base/events.ts'
import { masterFilesFormat } from '../../control-plane/kubeadm/manifests/master-files.ts'
import { renderEncryption } from '../../kube/config/apiserver-files.ts'
import { indexFormat, indexSnapshot, listSnapshot } from '../../kube/etcd/snapshot-index.ts'
import { encryptionFileIn } from '../../kube/kubeadm/static-pod.ts'
import { type BackupAccess, missingSecretsKeys, withPlainSnapshot } from '../../operations/backups/secrets.ts'
import { backupsOf, ownHistory } from '../../operations/backups/store.ts'
import type { Cluster, Operation } from '../../operations/operation.ts'
import type { Backup } from '../../state/backups/backup.ts'
import { warnOnUnreadable } from '../../state/backups/operator.ts'
import { backupPrivateKey } from '../../state/backups/operator-key.ts'
import { recordIn, unsealIndex, unsealState } from '../../state/backups/state.ts'
import { readSecretsKeys } from '../../state/pki/secrets-keys.ts'
import { keys } from '../../state/store/keys.ts'
import { backupForms, chooseBackup, whenTaken } from './choose-backup.ts'
import { checkLatest, type Found, findBackup, type Search, type Wanted } from './find-backup.ts'
import { type Deleted, findDeleted } from './find-deleted.ts'
import type { Item } from './objects.ts'
import { withDecompressed } from './open/decompress.ts'
import { withOpenLock } from './open/folder.ts'

/** An etcd snapshot, wherever it is stored. */
export interface Snapshot {
  /** For display, such as `backup main-20261217t193005z`. */
  title: string
  /** RFC 3339. Unknown for a file. */
  takenAt?: string
  /** Set if a search chose it, and it has a recreated namespace: the IDs of each namespace's last backup. */
  recreated?: Record<'before' | 'after', string> | undefined
  /** Set if a search chose it for a whole namespace. Finds what earlier backups have besides these objects. */
  findDeleted?: ((known: readonly Item[]) => Promise<Deleted>) | undefined
  /** The cluster whose backup it is. */
  cluster?: string
  /** A cache key: equal only for the same content. */
  identity: string
  /** An apiserver EncryptionConfiguration that decrypts its Secrets. */
  encryption: string | undefined
  /** @param folder where it may keep a temporary decrypted copy */
  withFile(folder: string, use: (file: string) => Promise<void>, stop: AbortSignal): Promise<void>
}

const unreadable =
  (file: string, remedy: string, missing = 'does not exist') =>
  (error: unknown) => {
    const why = isErrno(error, 'ENOENT') ? missing : `cannot be read: ${messageOf(error)}`
    throw new InvalidInputError(`${file} ${why}`, [], remedy)
  }

export const readEncryption = (file: string): Promise<string> =>
  readFile(file, 'utf8').catch(
    unreadable(file, "Specify a copy of the apiserver's --encryption-provider-config."),
  )

/** A file from `etcdctl snapshot save`, which may be compressed. */
export async function snapshotInFile(file: string, encryption: string | undefined): Promise<Snapshot> {
  const { dev, ino, size, ctimeMs } = await stat(file).catch(
    unreadable(file, backupForms, 'is neither a file nor a time'),
  )
  return {
    title: file,
    identity: [dev, ino, size, ctimeMs].join(),
    encryption,
    withFile: (folder, use, stop) => withDecompressed(file, join(folder, 'snapshot.db'), use, stop),
  }
}

/** `word` is an ID, `latest` or a time. Without it, the newest backup that has what is wanted is chosen. */
export type Choice = { word: string; wanted?: undefined } | { word: string | undefined; wanted: Wanted }

async function backupFor(
  operation: Operation,
  cluster: Cluster,
  access: BackupAccess,
  backups: readonly Backup[],
  { word, wanted }: Choice,
): Promise<Found & Pick<Snapshot, 'findDeleted'>> {
  const { home, report, stop } = operation
  if (!wanted) return { backup: chooseBackup(backups, word, cluster.name, new Date()) }
  const read = <T>(backup: Backup, reader: (file: string, namespace: string) => Promise<T>): Promise<T> =>
    withScratchFile(join(home.dir, 'open'), (file) =>
      withPlainSnapshot(operation, cluster, backup, { ...access, file }, (plain) =>
        reader(plain, wanted.namespace).catch((error: unknown) => {
          throw new HoldfastError(
            'snapshot-unusable',
            `Backup ${backup.id} cannot be read: ${messageOf(error)}`,
          )
        }),
      ),
    )
  const search = (progress?: Progress): Search => ({
    ...wanted,
    report,
    stop,
    cluster: cluster.name,
    backups,
    // After any failure, the search reads the snapshot itself, and reports it if that fails too.
    storedIndex: (backup) => storedIndex(operation, backup, access).catch(() => undefined),
    buildIndex(backup) {
      progress?.(`reading ${backup.id}, which has no usable index`)
      return read(backup, indexSnapshot)
    },
  })
  const deletedBefore = (chosen: Backup) => (known: readonly Item[]) =>
    asStep(report, 'find-deleted', `Search earlier backups of ${wanted.namespace}`, (progress) => {
      const listObjects = (backup: Backup) => {
        progress(`reading ${backup.id}, ${whenTaken(backup.takenAt)}`)
        return read(backup, listSnapshot)
      }
      return findDeleted({ ...search(), listObjects }, chosen, known)
    })
  if (word === undefined) {
    const found = await asStep(report, 'find', `Find the newest backup of ${wanted.namespace}`, (progress) =>
      findBackup(search(progress)),
    )
    return { ...found, findDeleted: wanted.objects.length === 0 ? deletedBefore(found.backup) : undefined }
  }
  const backup = chooseBackup(backups, word, cluster.name, new Date())
  if (word === 'latest') await checkLatest(search(), backup)
  return { backup }
}

async function storedIndex({ home }: Operation, backup: Backup, { source, keyFile }: BackupAccess) {
  const key = await backupPrivateKey(home, keyFile)
  const sealed = backup.encrypted && (await source.state(backup))
  const text = sealed && (await unsealIndex(sealed, backup, key))
  return text ? indexFormat.parse(text, `The index of ${backup.id}`) : undefined
}

/** If this command is killed, the next one removes the file. */
async function withScratchFile<T>(parent: string, use: (file: string) => Promise<T>): Promise<T> {
  const folder = join(parent, 'search')
  await mkdir(parent, { recursive: true, mode: 0o700 })
  return withOpenLock(parent, async () => {
    await mkdir(folder, { recursive: true, mode: 0o700 })
    return use(join(folder, 'snapshot.db')).finally(() => rm(folder, { recursive: true, force: true }))
  })
}

/**
 * Chooses a backup, and reports when it was taken.
 * @param keyFile the private backup key, if it is not in `HOLDFAST_HOME`
 */
export async function snapshotOfCluster(
  operation: Operation,
  cluster: Cluster,
  choice: Choice,
  { keyFile, encryption }: { keyFile: string | undefined; encryption: string | undefined },
): Promise<Snapshot> {
  const source = await backupsOf(operation, cluster)
  const listed = await source.list(cluster.name, warnOnUnreadable(operation))
  const own = await ownHistory(cluster, listed)
  // Another cluster's backup is only used if its ID is given.
  const backups = [...own, ...listed.filter((one) => one.id === choice.word && !own.includes(one))]
  const access = { source, ...(keyFile !== undefined && { keyFile }) }
  const { backup, earlier, ...searches } = await backupFor(operation, cluster, access, backups, choice)
  operation.report({ type: 'note', message: `Using backup ${backup.id}, ${whenTaken(backup.takenAt)}.` })
  const ownEncryption = async (): Promise<string | undefined> => {
    if (cluster.declaration.cluster.spec.hosts)
      return encryptionOfMaster(operation, backup, await source.state(backup), keyFile)
    const present = (await readSecretsKeys(operation.store, cluster.name))?.keys ?? []
    const all = [...present, ...(await missingSecretsKeys(operation, backup, access))]
    return all.length > 0 ? renderEncryption({ keys: all, encrypts: true }) : undefined
  }
  // Without the key, everything but the Secrets can still be read.
  const isLocked = (error: unknown): boolean =>
    keyFile === undefined && (hasCode(error, 'backup-key-missing') || hasCode(error, 'backup-key-wrong'))
  return {
    title: `backup ${backup.id}`,
    takenAt: backup.takenAt,
    recreated: earlier && { before: earlier.id, after: backup.id },
    ...searches,
    cluster: cluster.name,
    identity: backup.sha256,
    encryption:
      encryption ??
      (await ownEncryption().catch((error: unknown) =>
        isLocked(error) ? undefined : Promise.reject(error),
      )),
    withFile: (folder, use) =>
      withPlainSnapshot(operation, cluster, backup, { ...access, file: join(folder, 'snapshot.db') }, use),
  }
}

/** Backups of existing hosts include the files that a master's apiserver reads. */
async function encryptionOfMaster(
  { home }: Operation,
  backup: Backup,
  sealed: string | undefined,
  keyFile: string | undefined,
): Promise<string | undefined> {
  if (sealed === undefined) return undefined
  const record = recordIn(
    await unsealState(sealed, backup, await backupPrivateKey(home, keyFile)),
    keys.masterFiles,
  )
  if (record === undefined) return undefined
  const { pods, files } = masterFilesFormat.parse(record, `Backup ${backup.id}`)
  const path = encryptionFileIn(pods)
  const base64 = files.find((file) => file.path === path)?.base64
  return base64 && Buffer.from(base64, 'base64').toString()
}
