import { link, rename, rm } from 'node:fs/promises'
import { succeeds } from '../../base/errors.ts'
import { plainCopyIn } from '../../base/system/plain-copies.ts'
import type { Backup } from '../../state/backups/backup.ts'
import type { BackupSource } from '../../state/backups/store.ts'
import type { Operation } from '../operation.ts'

/* A restore reads its snapshot several times, but downloads and decrypts it once. */

type Downloader = Pick<Operation, 'home'>

const kept = new WeakMap<Downloader, Map<string, string>>()

const keyOf = ({ uuid, id }: Backup, form: 'stored' | 'decrypted'): string => `${uuid}/${id}/${form}`

/** Keeps the snapshots that this operation passes to `withStored` and `keepDecrypted`, at most until `action` ends. */
export async function keepingDownloads<T>(operation: Downloader, action: () => Promise<T>): Promise<T> {
  const files = new Map<string, string>()
  kept.set(operation, files)
  try {
    return await action()
  } finally {
    kept.delete(operation)
    for (const file of files.values()) await rm(file, { force: true })
  }
}

/** Like `source.withSnapshot`. `use` must not change the file. */
export function withStored<T>(
  operation: Downloader,
  source: BackupSource,
  backup: Backup,
  use: (file: string) => Promise<T>,
): Promise<T> {
  const known = kept.get(operation)?.get(keyOf(backup, 'stored'))
  if (known) return use(known)
  return source.withSnapshot(backup, async (stored) => {
    await keep(operation, keyOf(backup, 'stored'), stored)
    return use(stored)
  })
}

/** Keeps a decrypted snapshot for its next reader. The caller still removes `file`. */
export const keepDecrypted = (operation: Downloader, backup: Backup, file: string): Promise<void> =>
  keep(operation, keyOf(backup, 'decrypted'), file)

/** Moves the kept snapshot to `file`, where the caller may change it. @returns false if there is none */
export async function takeDecrypted(operation: Downloader, backup: Backup, file: string): Promise<boolean> {
  const known = kept.get(operation)?.get(keyOf(backup, 'decrypted'))
  return known !== undefined && succeeds(rename(known, file))
}

/** Downloads are in HOLDFAST_HOME. A file on another file system is read from there again. */
async function keep(operation: Downloader, key: string, file: string): Promise<void> {
  const files = kept.get(operation)
  const copy = files?.get(key) ?? plainCopyIn(operation.home.dir)
  if (files && (await succeeds(link(file, copy)))) files.set(key, copy)
}
