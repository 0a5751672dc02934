import { ETCD_NAMES, type EtcdName } from '../spec/types.ts'

/** What is known about one snapshot of one etcd cluster. */
export interface Backup {
  /** `main-20261217t193005z`: which etcd, and when. Each is used once. */
  id: string
  cluster: string
  /** Identifies the cluster. A later cluster with the same name has a different one. */
  uuid: string
  etcd: EtcdName
  /** RFC 3339. */
  takenAt: string
  /** The master that it was taken from. */
  seat: string
  generation: number
  /** How far that member was in its log, at least. */
  term: number
  index: number
  revision: number
  keys: number
  /** How long it took to restore it once, to verify it. */
  restoreMs: number
  sizeBytes: number
  /** Of the snapshot, hexadecimal. */
  sha256: string
  etcdVersion: string
  kubernetesVersion: string
  /** Taken on request, so it is never removed automatically. */
  manual: boolean
}

const forms: Record<string, RegExp> = {
  id: /^(main|events)-\d{8}t\d{6}z$/,
  uuid: /^[0-9a-f-]{36}$/,
  seat: /^[a-z\d][a-z\d.-]{0,252}$/,
  sha256: /^[0-9a-f]{64}$/,
  etcdVersion: /^[\w.+-]{1,40}$/,
  kubernetesVersion: /^[\w.+-]{1,40}$/,
}
const counts = ['generation', 'term', 'index', 'revision', 'keys', 'restoreMs', 'sizeBytes'] as const

/**
 * Machines write these records, so nothing in them is trusted. Returns undefined if it is not a backup of this
 * cluster.
 */
export function parseBackup(cluster: string, value: unknown): Backup | undefined {
  const given = (typeof value === 'object' && value !== null ? value : {}) as Record<string, unknown>
  const etcd = ETCD_NAMES.find((name) => name === given.etcd)
  const takenAt = new Date(String(given.takenAt))
  const texts = Object.entries(forms).map(([name, form]) => [name, form.test(String(given[name]))] as const)
  const isWhole = texts.every(([, fits]) => fits) && counts.every((name) => Number.isSafeInteger(given[name]))
  if (!etcd || !isWhole || Number.isNaN(takenAt.getTime()) || !String(given.id).startsWith(etcd))
    return undefined
  const known = [...Object.keys(forms), ...counts].map((name) => [name, given[name]])
  return {
    ...(Object.fromEntries(known) as Omit<Backup, 'cluster' | 'etcd' | 'takenAt' | 'manual'>),
    cluster,
    etcd,
    takenAt: takenAt.toISOString(),
    manual: given.manual === true,
  }
}

export const backupId = (etcd: EtcdName, at: Date): string =>
  `${etcd}-${at.toISOString().slice(0, 19).replaceAll(/[-:]/g, '').toLowerCase()}z`

/** How often masters take automatic backups. */
export const backupEveryMs = 15 * 60_000

const hourMs = 3_600_000
/** How many hourly, daily and weekly backups are kept. The newest one of each period stays. */
const kept = [
  { count: 24, ms: hourMs },
  { count: 7, ms: 24 * hourMs },
  { count: 4, ms: 7 * 24 * hourMs },
] as const

/** Backups to remove. The newest of each etcd cluster and all manual backups are kept. */
export function expiredBackups(backups: readonly Backup[]): Backup[] {
  const staying = new Set(backups.filter(({ manual }) => manual))
  const series = new Set(backups.map(seriesOf))
  for (const name of series) {
    const newestFirst = backups.filter((backup) => seriesOf(backup) === name).sort(byAge)
    for (const { count, ms } of kept) {
      const periods = new Map<number, Backup>()
      for (const backup of newestFirst) {
        const period = Math.floor(Date.parse(backup.takenAt) / ms)
        if (!periods.has(period) && periods.size < count) periods.set(period, backup)
      }
      for (const backup of periods.values()) staying.add(backup)
    }
  }
  return backups.filter((backup) => !staying.has(backup))
}

const seriesOf = ({ cluster, uuid, etcd }: Backup): string => [cluster, uuid, etcd].join()

/** Newest first. */
export const byAge = (one: Backup, other: Backup): number => other.takenAt.localeCompare(one.takenAt)
