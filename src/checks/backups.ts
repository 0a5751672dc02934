import { backupEveryMs } from '../backups/backup.ts'
import { isFromFuture } from '../backups/retention.ts'
import { ETCD_NAMES } from '../spec/types.ts'
import { type Check, outcome } from './check.ts'

/** Masters back up etcd automatically. One missed backup is tolerated. */
export const recentBackups: Check = {
  name: 'backups',
  title: 'etcd is backed up',
  async run(context) {
    const [{ machines }, uuid, backups] = await Promise.all([
      context.inventory(),
      context.genesis('main').then((genesis) => genesis?.uuid),
      context.backups(),
    ])
    // After a pause the masters need time for the next backup.
    const bootedMs = Math.min(
      ...machines.filter(({ role }) => role === 'master').map(({ bootedAt }) => Date.parse(bootedAt)),
    )
    const old = ETCD_NAMES.flatMap((etcd) => {
      const newest = backups.find(
        (backup) => backup.uuid === uuid && backup.etcd === etcd && !isFromFuture(backup, Date.now()),
      )
      const sinceMs = Math.max(bootedMs, newest ? Date.parse(newest.takenAt) : 0)
      if (Date.now() - sinceMs <= 2 * backupEveryMs) return []
      return [
        newest
          ? `the newest backup of etcd ${etcd} is from ${newest.takenAt}`
          : `there is no backup of etcd ${etcd}`,
      ]
    })
    const count = backups.filter((backup) => backup.uuid === uuid).length
    return outcome(old, count === 0 ? 'the first backup follows soon' : `${count} backups`)
  },
}
