import { backupIntervalMs, destinationOf } from '../../spec/backups.ts'
import { type ClusterSpec, ETCD_NAMES } from '../../spec/types.ts'
import type { Backup } from '../../state/backups/backup.ts'
import { isFromFuture } from '../../state/backups/retention.ts'
import { type Check, outcome } from './check.ts'

/** Masters back up etcd automatically. One missed backup is tolerated. */
export const recentBackups: Check = {
  name: 'backups',
  title: 'etcd is backed up',
  async run(context) {
    const [{ machines }, uuid, all] = await Promise.all([
      context.inventory(),
      context.genesis('main').then((genesis) => genesis?.uuid),
      context.backups(),
    ])
    const backups = all.filter((backup) => backup.uuid === uuid)
    const masters = machines.filter(({ role }) => role === 'master')
    const bootedMs = Math.min(...masters.map(({ bootedAt }) => Date.parse(bootedAt)))
    const problems = backupErrors(context.declaration.cluster, backups, bootedMs, Date.now())
    if (problems.length === 0)
      return outcome([], backups.length === 0 ? 'the first backup follows soon' : `${backups.length} backups`)
    const heartbeats = await Promise.all(masters.map(({ id }) => context.heartbeat(id)))
    return outcome([...problems, ...heartbeats.flatMap((one) => one?.waiting['backups'] ?? [])], '')
  },
}

/** Pure. @param bootedMs after a pause, masters need time for the next backup */
function backupErrors(
  { spec }: ClusterSpec,
  backups: readonly Backup[],
  bootedMs: number,
  nowMs: number,
): string[] {
  // With a short interval, a backup may take longer than it.
  const overdueMs = backupIntervalMs(spec) + Math.max(backupIntervalMs(spec), backupIntervalMs({}))
  const isRecent = (ms: number): boolean => nowMs - ms <= overdueMs
  const past = backups.filter((backup) => !isFromFuture(backup, nowMs))
  const old = ETCD_NAMES.flatMap((etcd) => {
    const newest = past.find((backup) => backup.etcd === etcd)
    if (isRecent(bootedMs) || (newest && isRecent(Date.parse(newest.takenAt)))) return []
    return [
      newest
        ? `the newest backup of etcd ${etcd} is from ${newest.takenAt}`
        : `there is no backup of etcd ${etcd}`,
    ]
  })
  const destination = destinationOf(spec)
  const recent = past.filter(({ etcd, takenAt }) => etcd === 'main' && isRecent(Date.parse(takenAt)))
  const isCopied = !destination || recent.length === 0 || recent.some(({ copiedTo }) => copiedTo)
  return isCopied
    ? old
    : [
        ...old,
        `no recent backup is in ${destination.url}. \`holdfast backup create\` shows why, unless the masters are of an earlier release`,
      ]
}
