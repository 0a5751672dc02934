import { constants, copyFile, link, rm, stat } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { HoldfastError, ignoreErrno, isErrno } from '../../base/errors.ts'
import { sha256OfFile } from '../../base/exec/local.ts'
import { parseJson } from '../../base/format.ts'
import { isObject } from '../../base/shape.ts'
import { listIfThere, makeFolder, readIfThere, syncPath, writeDurably } from '../../base/system/files.ts'
import type { Home } from '../../base/system/home.ts'
import {
  type Backup,
  byAge,
  failOnUnreadable,
  filesOf,
  ignoreUnreadable,
  type OnUnreadable,
  parseListed,
  recordOfFile,
  writeBackup,
} from './backup.ts'
import { removableBackups } from './state.ts'
import { abandonedMs, type BackupSource, type BackupStore, backupExists, refuseDamagedFile } from './store.ts'

/** Backups in the Holdfast home directory. */
interface BackupFolder extends BackupStore {
  /** The encryption keys, which older backups store in plain text. */
  secretsKeys(backup: Backup): Promise<string | undefined>
}

/** Backups on a disk, which may run out of space. */
export interface FolderStore extends BackupStore {
  /** The disk space freed by removing its snapshot. */
  bytesOf(backup: Backup): Promise<number>
}

interface FoundBackup {
  backup: Backup
  folder: string
}

/** Backups in `HOME/backups`. */
export function backupFolder(home: Pick<Home, 'dir'>): BackupFolder {
  const root = join(home.dir, 'backups')
  const beside = ({ cluster, uuid }: Backup, name: string): string => join(root, cluster, uuid, name)
  return {
    ...backupsInFolder(root),
    secretsKeys: (backup) => readIfThere(beside(backup, 'secrets.keys')),
  }
}

/** Backups in `ROOT/CLUSTER/UUID`. */
export function backupsInFolder(root: string): FolderStore {
  const folderOf = ({ cluster, uuid }: Backup): string => join(root, cluster, uuid)
  const fileOf = (backup: Backup, file: 'snapshot' | 'state' | 'record'): string =>
    join(folderOf(backup), filesOf(backup)[file])

  async function list(cluster: string, onUnreadable?: OnUnreadable): Promise<Backup[]> {
    const found = await findBackups(join(root, cluster), onUnreadable)
    return found.flatMap(({ backup, folder }) =>
      backup.cluster === cluster && basename(folder) === backup.uuid ? [backup] : [],
    )
  }

  async function remove(backup: Backup): Promise<void> {
    for (const file of ['record', 'state', 'snapshot'] as const)
      await rm(fileOf(backup, file), { force: true })
  }

  const state: BackupStore['state'] = (backup) => filesIn(folderOf(backup)).state(backup)

  return {
    location: root,
    list,
    remove,
    async bytesOf(backup) {
      const file = await stat(fileOf(backup, 'snapshot')).catch(ignoreErrno('ENOENT'))
      return file?.nlink === 1 ? file.size : 0
    },
    async add(backup, file, sealed, hashed) {
      await verify(backup, file, hashed)
      if ((await readIfThere(fileOf(backup, 'record'))) !== undefined) throw backupExists(backup)
      try {
        makeFolder(folderOf(backup))
        await linkOrCopy(file, fileOf(backup, 'snapshot'))
        await syncPath(folderOf(backup))
        if (sealed !== undefined) await writeDurably(fileOf(backup, 'state'), sealed)
        // The backup exists once this is written.
        await writeDurably(fileOf(backup, 'record'), writeBackup(backup))
      } catch (error) {
        if (isErrno(error, 'EEXIST')) throw backupExists(backup)
        await remove(backup).catch(() => {})
        throw diskFullError(root, error) ?? error
      }
    },
    async prune(cluster, uuid) {
      const backups = (await list(cluster, ignoreUnreadable)).filter((one) => one.uuid === (uuid ?? one.uuid))
      for (const expired of await removableBackups(backups, state)) await remove(expired)
      for (const folder of new Set(backups.map(folderOf))) await removeAbandoned(folder)
    },
    verify: (backup) => filesIn(folderOf(backup)).verify(backup),
    withSnapshot: (backup, use) => filesIn(folderOf(backup)).withSnapshot(backup, use),
    state,
  }
}

/** Falls back to a copy across file systems, or where hard links are not supported. */
async function linkOrCopy(from: string, to: string): Promise<void> {
  await link(from, to).catch(async () => {
    await copyFile(from, to, constants.COPYFILE_EXCL)
    await syncPath(to)
  })
}

/** Removes the files of a process that was killed while adding a backup. */
async function removeAbandoned(folder: string): Promise<void> {
  const names = await listIfThere(folder)
  for (const name of names) {
    // Someone may have decrypted a snapshot here.
    if (!name.endsWith('.age') || names.includes(recordOfFile(name))) continue
    const file = join(folder, name)
    if (Date.now() - (await stat(file)).ctimeMs > abandonedMs) await rm(file, { force: true })
  }
}

/** A search may start at `HOME/backups`, at `CLUSTER` or at `CLUSTER/UUID`, or at a copy of any of them. */
const levels = 3

/** Every backup in a directory and below it, newest first. */
export async function findBackups(
  folder: string,
  onUnreadable = failOnUnreadable,
  depth = levels,
): Promise<FoundBackup[]> {
  const found: FoundBackup[] = []
  for (const name of await listIfThere(folder)) {
    const path = join(folder, name)
    if (name.endsWith('.json')) {
      const record = parseJson((await readIfThere(path).catch(() => '')) ?? 'null')
      const cluster = String(isObject(record) ? record.cluster : undefined)
      const backup = parseListed(cluster, basename(name, '.json'), record, path, onUnreadable)
      if (backup && name === `${backup.id}.json`) found.push({ backup, folder })
    } else if (depth > 1 && !name.startsWith('.'))
      found.push(...(await findBackups(path, onUnreadable, depth - 1)))
  }
  return found.sort((one, other) => byAge(one.backup, other.backup))
}

/** Backups whose files are in this directory. */
export function filesIn(folder: string): BackupSource {
  const snapshotOf = (backup: Backup): string => join(folder, filesOf(backup).snapshot)
  return {
    verify: (backup) => verify(backup, snapshotOf(backup)),
    async withSnapshot(backup, use) {
      await verify(backup, snapshotOf(backup))
      return use(snapshotOf(backup))
    },
    state: (backup) => readIfThere(join(folder, filesOf(backup).state)),
  }
}

/** Explains a full disk. Returns undefined for other errors. */
export function diskFullError(location: string, error: unknown): HoldfastError | undefined {
  if (!isErrno(error, 'ENOSPC', 'EDQUOT')) return undefined
  return new HoldfastError('backups-full', `Not enough space for a backup in ${location}: the disk is full`, {
    remedy:
      'Free some space there, or shorten spec.backups.retention and remove old backups with `holdfast backup delete`.',
    cause: error,
  })
}

async function verify(backup: Backup, file: string, hashed?: string): Promise<void> {
  const found = hashed ?? (await sha256OfFile(file).catch(ignoreErrno('ENOENT')))
  refuseDamagedFile(backup, found, file)
}
