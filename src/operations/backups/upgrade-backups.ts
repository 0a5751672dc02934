import { structFormat } from '../../base/format.ts'
import { listOf, object, string } from '../../base/shape.ts'
import { type Backup, ignoreUnreadable } from '../../state/backups/backup.ts'
import { isAllowed } from '../../state/backups/destination.ts'
import { keys } from '../../state/store/keys.ts'
import type { Cluster, Operation } from '../operation.ts'
import { backupsInUse } from './delete.ts'
import { backupsOf } from './store.ts'

/*
 * The backup before an upgrade is a manual one, so that no agent of any release lets it expire. Only this list tells it
 * from those of `backup create`. If the list is lost, its backups stay.
 */

interface UpgradeBackup {
  id: string
  uuid: string
  takenAt: string
  /** The Kubernetes version that the cluster was about to leave. */
  from: string
}

/** `CLUSTER/upgrade-backups.json`, oldest first. */
export const upgradeBackupsFormat = structFormat({
  backups: listOf(object<UpgradeBackup>({ id: string, uuid: string, takenAt: string, from: string })),
})

const keptVersions = 3
/** One command can go through more versions than that. */
const allKeptMs = 30 * 24 * 3_600_000

/** Versions count rather than backups, so neither reruns nor going back and forth displace an earlier attempt's. Pure. */
function expiredAmong(oldestFirst: readonly UpgradeBackup[], nowMs: number): UpgradeBackup[] {
  const versions = [...new Set(oldestFirst.map(({ from }) => from).reverse())].slice(0, keptVersions)
  return oldestFirst.filter(
    ({ from, takenAt }) => !versions.includes(from) && nowMs - Date.parse(takenAt) > allKeptMs,
  )
}

async function readList({ store }: Operation, cluster: string): Promise<readonly UpgradeBackup[]> {
  const key = keys.upgradeBackups(cluster)
  const stored = await store.get(key)
  return (stored && upgradeBackupsFormat.tryParse(stored.value, key)?.backups) ?? []
}

const writeList = ({ store }: Operation, cluster: string, backups: UpgradeBackup[]): Promise<unknown> =>
  store.put(keys.upgradeBackups(cluster), upgradeBackupsFormat.write({ backups }))

/** The caller holds the cluster's lock. */
export async function recordUpgradeBackup(
  operation: Operation,
  { cluster, id, uuid, takenAt }: Backup,
  from: string,
): Promise<void> {
  await writeList(operation, cluster, [...(await readList(operation, cluster)), { id, uuid, takenAt, from }])
}

/** The caller holds the cluster's lock, and has just verified a new backup. */
export async function pruneUpgradeBackups(operation: Operation, cluster: Cluster): Promise<void> {
  const { name } = cluster
  let listed = [...(await readList(operation, name))]
  const expired = expiredAmong(listed, Date.now())
  if (expired.length === 0) return
  const [store, inUse] = [await backupsOf(operation, cluster), await backupsInUse(operation, name)]
  const present = await store.list(name, ignoreUnreadable)
  for (const entry of expired) {
    const backup = present.find(({ id, uuid }) => id === entry.id && uuid === entry.uuid)
    // A missing one stays listed, because another workstation or an unreachable destination may have it.
    if (!backup || inUse.includes(backup.id)) continue
    const isGone = await isAllowed(store.remove(backup))
    listed = listed.filter((other) => other !== entry)
    await writeList(operation, name, listed)
    const message = `Removed backup ${backup.id}, which an earlier upgrade took on Kubernetes ${entry.from}.`
    if (isGone) operation.report({ type: 'note', message })
  }
}
