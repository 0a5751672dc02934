import { folders } from '../../../agent/context.ts'
import type { BucketOptions } from '../../../aws/bucket.ts'
import { ignoreNewer } from '../../../backups/backup.ts'
import { backupBucket } from '../../../backups/bucket.ts'
import { sealState } from '../../../backups/state.ts'
import { HoldfastError } from '../../../common/errors.ts'
import { keys } from '../../../store/keys.ts'
import type { StateStore } from '../../../store/store.ts'
import type { Backups } from '../../surroundings.ts'

/** Backups in the state store's bucket, where masters can add and read them, but not change or delete any. */
export function bucketBackups(options: BucketOptions, store: StateStore, cluster: string): Backups {
  const backups = backupBucket(options, folders.state)
  return {
    list: () => backups.list(cluster, ignoreNewer),
    async add(backup, file) {
      const publicKey = await store.get(keys.backupKey(cluster))
      if (!publicKey) {
        throw new HoldfastError(
          'backup-key-missing',
          'The state store has no public key for encrypting backups',
          {
            remedy: `Run \`holdfast update cluster ${cluster} --yes\`.`,
          },
        )
      }
      await backups.add(backup, file, await sealState(store, backup, publicKey.value))
    },
  }
}
