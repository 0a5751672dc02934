import { createReadStream } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import { plainCopyIn } from '../../base/system/plain-copies.ts'
import { bindingName, groupPattern, readAdministrators } from '../../kube/api/administrators.ts'
import { applyEdits, findEdits } from '../../kube/etcd/edit-snapshot.ts'
import type { Backup } from '../../state/backups/backup.ts'
import { diskFullError } from '../../state/backups/folder.ts'
import { type BackupAccess, withPlainSnapshot } from '../backups/secrets.ts'
import type { Cluster, Operation } from '../operation.ts'

/**
 * Provides a backup's snapshot with the current administrators' group in its binding, so that the restored API never
 * accepts a revoked kubeconfig. An encrypted binding cannot be edited. `finishRestore` updates that through the API.
 */
export function withCurrentGroup<T>(
  operation: Operation,
  cluster: Cluster,
  backup: Backup,
  access: BackupAccess,
  use: (file: string) => Promise<T>,
): Promise<T> {
  const { store, home } = operation
  return withPlainSnapshot(operation, cluster, backup, access, async (file) => {
    const group = backup.etcd === 'main' && (await readAdministrators(store, cluster.name))?.group
    const edits = group
      ? await findEdits(file, `/clusterrolebindings/${bindingName}`, groupPattern, group)
      : []
    if (edits.length === 0) return use(file)
    // The file of an unencrypted backup is the backup itself.
    const edited = backup.encrypted ? file : plainCopyIn(home.dir)
    try {
      if (edited !== file)
        await writeFile(edited, createReadStream(file), { mode: 0o600 }).catch((error: unknown) =>
          Promise.reject(diskFullError(home.dir, error) ?? error),
        )
      await applyEdits(edited, edits)
      return await use(edited)
    } finally {
      await rm(edited, { force: true })
    }
  })
}
