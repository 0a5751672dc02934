import type { HoldfastError } from '../common/errors.ts'
import { isTooNew, refuseNewer } from '../common/format.ts'
import { isObject } from '../common/shape.ts'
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

const version = 1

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
 * @param where the record's file, for errors
 * @throws HoldfastError `format-too-new`
 */
export function parseBackup(
  cluster: string,
  value: unknown,
  where = `A backup of ${cluster}`,
): Backup | undefined {
  const given = isObject(value) ? value : {}
  refuseNewer(where, given.version, version)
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

/** The text of `ID.json`. */
export const writeBackup = (backup: Backup): string =>
  `${JSON.stringify({ version, ...backup }, undefined, 2)}\n`

/** A backup that a newer release took. */
export interface NewerBackup {
  id: string
  /** Undefined if its record does not say. */
  cluster: string | undefined
  error: HoldfastError
}

/** Decides what a list does about such a backup: it can throw, warn, or go on. */
export type OnNewer = (backup: NewerBackup) => void

export const failOnNewer: OnNewer = ({ error }) => {
  throw error
}

/** For masters and for pruning, which only deal with backups that this release can restore. */
export const ignoreNewer: OnNewer = () => {}

/** Like `parseBackup`, for one entry of a list. Returns undefined for a backup of a newer release. */
export function parseListed(
  cluster: string,
  id: string,
  value: unknown,
  where: string,
  onNewer: OnNewer,
): Backup | undefined {
  try {
    return parseBackup(cluster, value, where)
  } catch (error) {
    if (!isTooNew(error)) throw error
    const named = isObject(value) && typeof value.cluster === 'string' ? value.cluster : undefined
    // A folder can have other JSON files with a version.
    if (ETCD_NAMES.some((etcd) => id.startsWith(`${etcd}-`))) onNewer({ id, cluster: named, error })
    return undefined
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

/** What decides whether a backup is kept. */
export type Dated = Pick<Backup, 'cluster' | 'uuid' | 'etcd' | 'takenAt' | 'manual'>

/** What the name `UUID/ID.json` says about a backup, if that is automatic; undefined for other names. */
export function datedByName(cluster: string, name: string): Dated | undefined {
  const [, uuid, etcd, time = ''] = /^([0-9a-f-]{36})\/(main|events)-(\d{8}t\d{6})z\.json$/.exec(name) ?? []
  const takenAt = time.replace(/(....)(..)(..)t(..)(..)(..)/, '$1-$2-$3T$4:$5:$6.000Z')
  return uuid && Date.parse(takenAt)
    ? { cluster, uuid, etcd: etcd as EtcdName, takenAt, manual: false }
    : undefined
}

/** Backups to remove. The newest of each etcd cluster and all manual backups are kept. */
export function expiredBackups<T extends Dated>(backups: readonly T[]): T[] {
  const staying = new Set(backups.filter(({ manual }) => manual))
  const series = new Set(backups.map(seriesOf))
  for (const name of series) {
    const newestFirst = backups.filter((backup) => seriesOf(backup) === name).sort(byAge)
    for (const { count, ms } of kept) {
      const periods = new Map<number, T>()
      for (const backup of newestFirst) {
        const period = Math.floor(Date.parse(backup.takenAt) / ms)
        if (!periods.has(period) && periods.size < count) periods.set(period, backup)
      }
      for (const backup of periods.values()) staying.add(backup)
    }
  }
  return backups.filter((backup) => !staying.has(backup))
}

export const seriesOf = ({ cluster, uuid, etcd }: Dated): string => [cluster, uuid, etcd].join()

/** Newest first. */
export const byAge = (one: Dated, other: Dated): number => other.takenAt.localeCompare(one.takenAt)
