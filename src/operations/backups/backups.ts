import { hasCode, messageOf } from '../../base/errors.ts'
import { asStep } from '../../base/events.ts'
import { isTooNew } from '../../base/format.ts'
import { retry } from '../../base/until.ts'
import { ETCD_NAMES, type EtcdName } from '../../spec/types.ts'
import { type Backup, byAge } from '../../state/backups/backup.ts'
import { warnOnUnreadable } from '../../state/backups/operator.ts'
import { backupPrivateKey } from '../../state/backups/operator-key.ts'
import { unsealState } from '../../state/backups/state.ts'
import { tryReadDeclared } from '../../state/declared.ts'
import { refuseNewerSeal } from '../../state/legacy.ts'
import { asEvent } from '../events/record.ts'
import { type Cluster, clusterOf, type Operation } from '../operation.ts'
import { backupsByName, ownHistory, pruneBackups } from './store.ts'

/** Takes a backup of both etcd clusters now. It is never removed automatically. */
export async function backupNow(operation: Operation, cluster: Cluster): Promise<Backup[]> {
  const event = { reason: 'BackUpEtcd', message: 'Back up etcd' }
  const taken = await asEvent(operation, cluster.name, event, () =>
    takeBackups(operation, cluster, ETCD_NAMES),
  )
  await pruneBackups(operation, cluster)
  return taken
}

/** Skips the etcd clusters that this cluster does not have. */
export async function takeBackups(
  operation: Operation,
  cluster: Cluster,
  etcds: readonly EtcdName[],
  manual = true,
): Promise<Backup[]> {
  const controlPlane = await cluster.controlPlane()
  const taken: Backup[] = []
  for (const etcd of controlPlane.etcdNames.filter((name) => etcds.includes(name))) {
    const title = `Back up etcd ${etcd} of ${cluster.name}`
    const backup = await asStep(operation.report, etcd, title, () =>
      // Its name has the time in seconds, and another master may finish a scheduled one in the same second.
      retry(
        () => controlPlane.backUp(etcd, manual),
        { timeoutMs: 10_000, everyMs: 0 },
        (error) => !hasCode(error, 'backup-exists'),
      ),
    )
    if (backup.copyError) operation.report({ type: 'warning', message: backup.copyError })
    taken.push(backup)
  }
  return taken
}

/**
 * Takes a backup after a restore, a rotation or a revocation. Otherwise `restore` would use the newest backup, which
 * has discarded data or keys. A failure is only a warning.
 */
export async function backUpAfter(operation: Operation, cluster: Cluster, warning: string): Promise<void> {
  try {
    await takeBackups(operation, cluster, ['main'], false)
  } catch (error) {
    const message = `${warning}. Run \`holdfast backup create ${cluster.name}\`. ${messageOf(error)}`
    operation.report({ type: 'warning', message })
  }
}

export interface ListedBackup extends Backup {
  /** A file does not match its checksum, or is gone. */
  damage?: string
  /** Its snapshot exists, but was not hashed. */
  unchecked?: true
}

/**
 * Lists and verifies the backups of a cluster and of earlier ones with its name, newest first. Their state store copies
 * can only be verified if the private backup key is in HOLDFAST_HOME.
 */
export async function listBackups(operation: Operation, cluster: string): Promise<ListedBackup[]> {
  const { home } = operation
  const store = await backupsByName(operation, cluster)
  const privateKey = await backupPrivateKey(home).catch(() => undefined)
  const unread = new Set<Backup>()
  const check = async (backup: Backup, isNewest: boolean): Promise<void> => {
    const sealed = await store.state(backup)
    refuseNewerSeal(sealed, `Backup ${backup.id}`)
    if ((await store.verify(backup)) === 'unread') {
      if (isNewest) await store.withSnapshot(backup, async () => {})
      else unread.add(backup)
    }
    if (sealed !== undefined && privateKey !== undefined) await unsealState(sealed, backup, privateKey)
  }
  const warn = warnOnUnreadable(operation)
  const found: ListedBackup[] = []
  for (const backup of await withoutOthers(operation, cluster, await store.list(cluster, warn))) {
    try {
      await check(backup, !found.some(({ etcd, damage }) => etcd === backup.etcd && !damage))
      found.push(backup)
    } catch (error) {
      // A backup copied from another HOLDFAST_HOME uses a different key.
      const hasOtherKey = hasCode(error, 'backup-key-wrong')
      if (isTooNew(error)) warn({ id: backup.id, cluster, error })
      else found.push(hasOtherKey ? backup : { ...backup, damage: messageOf(error) })
    }
  }
  return found.map((one): ListedBackup => (unread.has(one) ? { ...one, unchecked: true } : one)).sort(byAge)
}

async function withoutOthers(operation: Operation, name: string, listed: Backup[]): Promise<Backup[]> {
  const declared = await tryReadDeclared(operation.store, name)
  const own = declared ? await ownHistory(await clusterOf(operation, declared), listed) : listed
  const others = new Set(listed.flatMap((backup) => (own.includes(backup) ? [] : backup.uuid)))
  const message = `Not listed: the backups of another cluster named ${name}, such as a rehearsed restore (${[...others].join(', ')})`
  if (others.size > 0) operation.report({ type: 'note', message })
  return own
}
