import { backUp, isDue } from '../../../../agent/duties/keep-backups.ts'
import { backupIntervalMs } from '../../../../spec/backups.ts'
import type { ClusterSpec } from '../../../../spec/types.ts'
import { ignoreUnreadable } from '../../../../state/backups/backup.ts'
import { backupsInFolder } from '../../../../state/backups/folder.ts'
import { backupsFolder } from '../../host/paths.ts'
import type { Healer } from '../healing/healing.ts'
import { roleInEtcd } from '../master/etcd.ts'

/** Each follower keeps backups on its own disk. The leader is spared the load. */
export async function backUpIfDue(
  { metadata, spec }: ClusterSpec,
  own: Healer | undefined,
): Promise<'skipped' | undefined> {
  // A test restore on this host must not become the cluster's latest backup.
  if (own?.hasStrayEtcd()) return 'skipped'
  const taken = await backupsInFolder(backupsFolder).list(metadata.name, ignoreUnreadable)
  if (!isDue(taken, 'main', Date.now(), backupIntervalMs(spec))) return 'skipped'
  const { leads, urls } = await roleInEtcd()
  if (!leads || urls.length === 1) await backUp('main', {})
  return undefined
}
