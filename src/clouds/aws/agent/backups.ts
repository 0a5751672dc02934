import { folders } from '../../../agent/context.ts'
import type { BucketOptions } from '../../../aws/bucket.ts'
import { ignoreNewer } from '../../../backups/backup.ts'
import { backupBucket } from '../../../backups/bucket.ts'
import { openDestination, readDestination } from '../../../backups/destination.ts'
import { mirrored } from '../../../backups/mirrored.ts'
import type { BackupStore } from '../../../backups/store.ts'
import { HoldfastError } from '../../../common/errors.ts'
import { readGenesis } from '../../../store/etcd-records.ts'
import { keys } from '../../../store/keys.ts'
import type { StateStore } from '../../../store/store.ts'
import type { Backups } from '../../surroundings.ts'

/** Backups in the state store's bucket, where masters can add, read and remove them. */
export function bucketBackups(options: BucketOptions, store: StateStore, cluster: string): Backups {
  const backups = backupBucket(options, folders.state)
  async function withCopies(): Promise<BackupStore> {
    const destination = await readDestination(store, cluster)
    return mirrored(backups, destination && openDestination(destination, options, folders.state))
  }
  return {
    async list(since) {
      const genesis = await readGenesis(store, cluster, 'main')
      return genesis ? backups.list(cluster, ignoreNewer, { uuid: genesis.uuid, since }) : []
    },
    prune: async () => (await withCopies()).prune(cluster),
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
      const { keepBackup } = await import('../../../backups/keep.ts')
      return keepBackup({ backups: await withCopies(), store, publicPems: [publicKey.value] }, backup, file)
    },
  }
}
