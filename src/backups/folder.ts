import { link, readdir, rm } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { HoldfastError, isErrno } from '../common/errors.ts'
import { parseJson } from '../common/format.ts'
import { isObject } from '../common/shape.ts'
import { sha256OfFile } from '../hosts/local.ts'
import { makeFolder, readIfThere, syncPath, writeDurably } from '../system/files.ts'
import type { Home } from '../system/home.ts'
import {
  type Backup,
  byAge,
  failOnNewer,
  ignoreNewer,
  type OnNewer,
  parseListed,
  writeBackup,
} from './backup.ts'
import { removableBackups } from './state.ts'
import { type BackupSource, type BackupStore, backupExists, refuseDamaged } from './store.ts'

/** Backups of this home. */
export interface BackupFolder extends BackupStore {
  /** Keeps an archive of what else a master needs, next to the backups of its cluster. The newest one counts. */
  addMasterFiles(backup: Backup, archive: Buffer): Promise<void>
  /** The keys for Secrets, which older backups have in plain text. */
  secretsKeys(backup: Backup): Promise<string | undefined>
}

/** A backup and the folder that has its files. */
interface FoundBackup {
  backup: Backup
  folder: string
}

/** Backups in `HOME/backups/CLUSTER/UUID`. */
export function backupFolder(home: Pick<Home, 'dir'>): BackupFolder {
  const root = join(home.dir, 'backups')
  const folderOf = ({ cluster, uuid }: Backup): string => join(root, cluster, uuid)
  const fileOf = (backup: Backup, ending: string): string => join(folderOf(backup), backup.id + ending)

  async function list(cluster: string, onNewer?: OnNewer): Promise<Backup[]> {
    const found = await findBackups(join(root, cluster), onNewer)
    return found.flatMap(({ backup, folder }) =>
      backup.cluster === cluster && basename(folder) === backup.uuid ? [backup] : [],
    )
  }

  async function remove(backup: Backup): Promise<void> {
    for (const ending of ['.json', '.state', '.db']) await rm(fileOf(backup, ending), { force: true })
  }

  return {
    location: root,
    list,
    async add(backup, file, state) {
      await verify(backup, file)
      makeFolder(folderOf(backup))
      try {
        await link(file, fileOf(backup, '.db'))
      } catch (error) {
        throw isErrno(error, 'EEXIST') ? backupExists(backup) : error
      }
      await rm(file)
      try {
        await syncPath(folderOf(backup))
        if (state !== undefined) await writeDurably(fileOf(backup, '.state'), state)
        // The backup exists once this is written.
        await writeDurably(fileOf(backup, '.json'), writeBackup(backup))
      } catch (error) {
        await remove(backup)
        throw noRoom(root, error) ?? error
      }
    },
    async prune(cluster) {
      const state = (backup: Backup) => filesIn(folderOf(backup)).state(backup)
      for (const expired of await removableBackups(await list(cluster, ignoreNewer), state))
        await remove(expired)
    },
    addMasterFiles: (backup, archive) =>
      writeDurably(join(folderOf(backup), 'etc-kubernetes.tar.gz'), archive),
    verify: (backup) => filesIn(folderOf(backup)).verify(backup),
    withSnapshot: (backup, use) => filesIn(folderOf(backup)).withSnapshot(backup, use),
    state: (backup) => filesIn(folderOf(backup)).state(backup),
    secretsKeys: (backup) => readIfThere(join(folderOf(backup), 'secrets.keys')),
  }
}

/** `HOME/backups`, a cluster's folder in it, or the one below that: copies of each are fine. */
const levels = 3

/** Every backup in a folder and below it, newest first. */
export async function findBackups(
  folder: string,
  onNewer = failOnNewer,
  depth = levels,
): Promise<FoundBackup[]> {
  const found: FoundBackup[] = []
  for (const name of await entries(folder)) {
    const path = join(folder, name)
    if (name.endsWith('.json')) {
      const record = parseJson((await readIfThere(path).catch(() => undefined)) ?? '')
      const cluster = String(isObject(record) ? record.cluster : undefined)
      const backup = parseListed(cluster, basename(name, '.json'), record, path, onNewer)
      if (backup && name === `${backup.id}.json`) found.push({ backup, folder })
    } else if (depth > 1 && !name.startsWith('.'))
      found.push(...(await findBackups(path, onNewer, depth - 1)))
  }
  return found.sort((one, other) => byAge(one.backup, other.backup))
}

/** Backups whose files are in this folder. */
export function filesIn(folder: string): BackupSource {
  const snapshotOf = ({ id }: Backup): string => join(folder, `${id}.db`)
  return {
    verify: (backup) => verify(backup, snapshotOf(backup)),
    async withSnapshot(backup, use) {
      await verify(backup, snapshotOf(backup))
      return use(snapshotOf(backup))
    },
    state: ({ id }) => readIfThere(join(folder, `${id}.state`)),
  }
}

/** Explains a full disk. Returns undefined for other errors. */
export function noRoom(location: string, error: unknown): HoldfastError | undefined {
  if (!isErrno(error, 'ENOSPC', 'EDQUOT')) return undefined
  return new HoldfastError('backups-full', `A backup does not fit into ${location}: the disk is full`, {
    remedy: 'Free some space there. Masters try again every minute.',
    cause: error,
  })
}

async function verify(backup: Backup, file: string): Promise<void> {
  const found = await sha256OfFile(file).catch((error: unknown) => {
    if (isErrno(error, 'ENOENT')) return undefined
    throw error
  })
  refuseDamaged(backup, found, file)
}

async function entries(folder: string): Promise<string[]> {
  try {
    return (await readdir(folder)).sort()
  } catch (error) {
    if (isErrno(error, 'ENOENT', 'ENOTDIR')) return []
    throw error
  }
}
