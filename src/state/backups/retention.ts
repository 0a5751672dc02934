import { defaultRetention } from '../../spec/backups.ts'
import type { EtcdName, Retention } from '../../spec/types.ts'
import { type Backup, byAge } from './backup.ts'
import { lineagesOf, seriesOf } from './lineage.ts'

const hourMs = 3_600_000
/** All recent backups are kept: a mistake is often noticed only after newer backups already contain it. */
const allKeptMs = 2 * hourMs
/** The newest backup of each period is kept. */
const periods = [
  { name: 'hourly', ms: hourMs },
  { name: 'daily', ms: 24 * hourMs },
  { name: 'weekly', ms: 7 * 24 * hourMs },
] as const
/** The tolerated clock skew. */
const skewMs = 5 * 60_000

/** What decides whether a backup is kept. */
export type Dated = Pick<
  Backup,
  'cluster' | 'uuid' | 'etcd' | 'takenAt' | 'manual' | 'generation' | 'retention'
>

/** A machine with a wrong clock took it, so it does not count as a recent backup. */
export const isFromFuture = ({ takenAt }: Pick<Backup, 'takenAt'>, nowMs: number): boolean =>
  Date.parse(takenAt) > nowMs + skewMs

/** It was copied there later, or its timestamp is false. @param storedMs by the storage server's clock */
export const isBackdated = ({ takenAt }: Pick<Backup, 'takenAt'>, storedMs: number): boolean =>
  storedMs - Date.parse(takenAt) > hourMs

/** Infers a backup's metadata from the name `UUID/ID.json`; undefined for other names. Its record is authoritative. */
export function datedByName(cluster: string, name: string): Dated | undefined {
  const [, uuid, etcd, time = ''] = /^([0-9a-f-]{36})\/(main|events)-(\d{8}t\d{6})z\.json$/.exec(name) ?? []
  const takenAt = time.replace(/(....)(..)(..)t(..)(..)(..)/, '$1-$2-$3T$4:$5:$6.000Z')
  return uuid && Date.parse(takenAt)
    ? { cluster, uuid, etcd: etcd as EtcdName, takenAt, manual: false, generation: 1 }
    : undefined
}

/** Backups to remove. Those from the future neither expire nor make others expire. Pure. */
export function expiredBackups<T extends Dated>(backups: readonly T[], nowMs: number): T[] {
  const past = backups.filter((backup) => !isFromFuture(backup, nowMs))
  const staying = new Set(
    past.filter(({ manual, takenAt }) => manual || nowMs - Date.parse(takenAt) <= allKeptMs),
  )
  for (const series of lineagesOf(past)) {
    const [latest] = series
    if (!latest) continue
    const byRetention = Map.groupBy(series, (one) => periods.map(({ name }) => retentionIn(one)[name]).join())
    const kept = [
      ...keptBy(series, latest),
      // Any master writes the latest backup, even one with outdated settings. So it can only extend the others' lives.
      ...[...byRetention.values()].flatMap((some) => keptBy(some, latest)),
      // The last one before each restore or recovery.
      ...newestOfEach(series, ({ generation }) => generation),
    ]
    for (const backup of kept) staying.add(backup)
  }
  return past.filter((backup) => !staying.has(backup))
}

const retentionIn = ({ retention }: Dated): Retention => retention ?? defaultRetention

const newestOfEach = <T>(newestFirst: readonly T[], partOf: (backup: T) => number): T[] =>
  [...Map.groupBy(newestFirst, partOf).values()].flatMap((part) => part.slice(0, 1))

/** What the first backup's retention keeps. Each period from then until the series' latest backup counts as one. */
function keptBy<T extends Dated>(newestFirst: readonly T[], latest: T): T[] {
  const [first = latest] = newestFirst
  return periods.flatMap(({ name, ms }) => {
    const periodOf = ({ takenAt }: T): number => Math.floor(Date.parse(takenAt) / ms)
    const count = retentionIn(first)[name] - (periodOf(latest) - periodOf(first))
    return newestOfEach(newestFirst, periodOf).slice(0, Math.max(0, count))
  })
}

export interface EvictionFacts<T> {
  backups: readonly T[]
  damaged: readonly T[]
  /** The copies at the backup destination. */
  copies: readonly Dated[]
  /** Whether the next backup fits once these are gone. */
  fitsWithout(gone: readonly T[]): boolean
  nowMs: number
}

/** The newest intact backup, and the last intact one before each restore or recovery. Pure. */
export function lastOfGenerations<T extends Dated>({ backups, damaged, nowMs }: EvictionFacts<T>): T[] {
  const usable = backups.filter((one) => !isFromFuture(one, nowMs) && !damaged.includes(one)).sort(byAge)
  const generations = Map.groupBy(usable, (one) => `${seriesOf(one)},${one.generation}`)
  return [...generations.values()].flatMap((some) => some.slice(0, 1))
}

/**
 * The backups to remove early, so that the next one fits: corrupt ones, those with a copy, and then the others. Of
 * each kind, the one that leaves the smallest gap for its age goes first, so the rest still reach far back. Undefined
 * if that is not enough. Pure.
 */
export function evictions<T extends Dated>(facts: EvictionFacts<T>): T[] | undefined {
  const { backups, damaged, copies, fitsWithout, nowMs } = facts
  const staying = lastOfGenerations(facts)
  const hasCopy = (one: T): boolean =>
    copies.some((copy) => seriesOf(copy) === seriesOf(one) && copy.takenAt === one.takenAt)
  const rankOf = (one: T): number => (damaged.includes(one) ? 0 : hasCopy(one) ? 1 : 2)
  const gone: T[] = []
  while (!fitsWithout(gone)) {
    const left = backups.filter((one) => !gone.includes(one) && !isFromFuture(one, nowMs)).sort(byAge)
    const gapOf = (one: T): number => gapWithout(one, left, nowMs)
    const [next] = left
      .filter((one) => !one.manual && !staying.includes(one))
      .sort((one, other) => rankOf(one) - rankOf(other) || gapOf(one) - gapOf(other) || byAge(other, one))
    if (!next) return undefined
    gone.push(next)
  }
  return gone
}

/** The age of this backup's older neighbour divided by that of its newer one. Infinite for the oldest. */
function gapWithout(backup: Dated, newestFirst: readonly Dated[], nowMs: number): number {
  const series = newestFirst.filter((one) => seriesOf(one) === seriesOf(backup))
  const at = series.indexOf(backup)
  const [newer, older] = [series[at - 1] ?? backup, series[at + 1]]
  const ageOf = ({ takenAt }: Dated): number => nowMs - Date.parse(takenAt) + hourMs
  return older ? ageOf(older) / ageOf(newer) : Number.POSITIVE_INFINITY
}

/** The backups whose retention is the minimum for their series. */
export function newestOfSeries<T extends Dated>(backups: readonly T[], nowMs: number): T[] {
  const past = backups.filter((backup) => !isFromFuture(backup, nowMs)).sort(byAge)
  return [...Map.groupBy(past, seriesOf).values()].flatMap((series) => series.slice(0, 1))
}
