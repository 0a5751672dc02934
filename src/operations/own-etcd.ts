import { mkdtemp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { Backup } from '../backups/backup.ts'
import { backupFolder } from '../backups/folder.ts'
import type { OwnEtcd } from '../clouds/own-etcd.ts'
import { asStep } from '../common/events.ts'
import { makeFolder } from '../system/files.ts'
import { tryReadDeclared } from './declared.ts'
import type { Operation } from './operation.ts'

/** Only for clusters whose machines run no agent. */
export async function ownEtcdOf(operation: Operation, cluster: string): Promise<OwnEtcd | undefined> {
  const declared = await tryReadDeclared(operation.store, cluster)
  if (!declared) return undefined
  return (await operation.cloud(declared.declaration.cluster.spec.cloud)).ownEtcd?.(cluster)
}

/** Provides a path next to the backups, so that a file there can be moved to them. */
async function withFile<T>({ home }: Operation, action: (file: string) => Promise<T>): Promise<T> {
  makeFolder(home.dir)
  const scratch = await mkdtemp(join(home.dir, 'backup-'))
  try {
    return await action(join(scratch, 'snapshot.db'))
  } finally {
    await rm(scratch, { recursive: true, force: true })
  }
}

export const backUpOwn = (operation: Operation, own: OwnEtcd, cluster: string): Promise<Backup> =>
  asStep(operation.report, 'main', `Back up etcd of ${cluster}`, () =>
    withFile(operation, async (file) => {
      const { backup, keys } = await own.backUp(file)
      const store = backupFolder(operation.home)
      await store.add(backup, file)
      await store.addMasterFiles(backup, keys)
      return backup
    }),
  )

/** Copies a backup from a master's disk to the others. It stays there until an operator deletes it. */
export async function fetchBackup(
  operation: Operation,
  cluster: string,
  id: string,
): Promise<Backup | undefined> {
  const own = await ownEtcdOf(operation, cluster)
  const found = (await own?.backups())?.find((backup) => backup.id === id)
  if (!own || !found) return undefined
  const backup = { ...found, manual: true }
  await withFile(operation, async (file) => {
    await own.fetchBackup(backup, file)
    await backupFolder(operation.home).add(backup, file)
  })
  return backup
}
