import { link, rm } from 'node:fs/promises'
import { succeeds } from '../../base/errors.ts'
import { plainCopyIn } from '../../base/system/plain-copies.ts'
import type { Backup } from '../../state/backups/backup.ts'
import type { BackupSource } from '../../state/backups/store.ts'
import type { Operation } from '../operation.ts'

/* A restore reads its snapshot several times, but downloads it once. The file is kept as stored, so still encrypted. */

type Downloader = Pick<Operation, 'home'>

const kept = new WeakMap<Downloader, Map<string, string>>()

/** Keeps the snapshots that this operation reads with `withStored` until `action` ends. */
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
  const files = kept.get(operation)
  const key = `${backup.uuid}/${backup.id}`
  const known = files?.get(key)
  if (known) return use(known)
  return source.withSnapshot(backup, async (stored) => {
    const file = plainCopyIn(operation.home.dir)
    // Downloads are in HOLDFAST_HOME. A file on another file system is read from there again.
    if (files && (await succeeds(link(stored, file)))) files.set(key, file)
    return use(stored)
  })
}
