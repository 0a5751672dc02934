import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { counted } from '../../../spec/nearest.ts'
import { hasRunEmpty, type Merged, merge, systemNamespace } from './merge.ts'
import {
  type Log,
  lastIndexOf,
  lastNamedIndex,
  logFilesIn,
  readDamagedLog,
  unbrokenFrom,
} from './read-log.ts'
import { type Pages, readPages } from './read-pages.ts'
import { replay, type Store } from './replay.ts'
import { requestsIn } from './requests.ts'
import { type Doubt, kubeadmKeys, type Version, withFiles } from './version.ts'
import { writeDatabase } from './write-database.ts'

/** What a salvage has found. */
export interface SalvageReport {
  /** The log has every request since the cluster began, and no page contradicts it. */
  isExact: boolean
  /** Why it is not. */
  reasons: string[]
  /** The number of objects for each path in etcd, such as `secrets` or `example.com/widgets`. */
  counts: Record<string, number>
  /** The first keys that are known to be in doubt. Others can be wrong too. */
  doubts: { key: string; doubt: Doubt }[]
}

export const notExact = (report: SalvageReport, reason: string): SalvageReport => ({
  ...report,
  isExact: false,
  reasons: [...report.reasons, reason],
})

const maxListedDoubts = 1_000

export const databaseIn = (dataDir: string): string => join(dataDir, 'member', 'snap', 'db')

/**
 * Writes a new database with what a member's damaged database and log still hold. It only reads them, and nothing may
 * change them meanwhile.
 * @param omit keys to leave out
 */
export function salvage(dataDir: string, target: string, omit: readonly string[] = []): SalvageReport {
  return withFiles((open) => {
    const log = readDamagedLog(logFilesIn(dataDir).map(open))
    const database = existsSync(databaseIn(dataDir)) ? open(databaseIn(dataDir)) : undefined
    const { keys, leases, reasons } = rebuild(log, readPages(database), lastNamedIndex(dataDir))
    const live: [string, Version][] = []
    const doubts: SalvageReport['doubts'] = []
    for (const key of omit) if (keys.delete(key)) doubts.push({ key, doubt: 'is lost' })
    for (const [key, version] of keys) {
      if (version.file) live.push([key, version])
      if (version.doubt) doubts.push({ key, doubt: version.doubt })
    }
    writeDatabase(target, live, leases)
    if (doubts.length > 0) reasons.push(`${counted(doubts.length, 'object')} may be wrong or missing`)
    return {
      isExact: reasons.length === 0,
      reasons,
      counts: countResources(live),
      doubts: doubts.slice(0, maxListedDoubts),
    }
  })
}

function rebuild(log: Log, pages: Pages, namedIndex: number): Store & Pick<SalvageReport, 'reasons'> {
  const from = unbrokenFrom(log)
  const lastKnown = Math.max(log.committed, log.snapshot, pages.appliedIndex, namedIndex)
  const reachesEnd = !log.hasDamagedEnd && log.entries.length > 0 && lastIndexOf(log) >= lastKnown
  const isBehind = lastIndexOf(log) < pages.appliedIndex
  const whole = from === 1 && !log.isRestored ? replay(requestsIn(log)) : undefined
  if (whole && explains(whole, pages) && !isBehind) return { ...whole, reasons: reachesEnd ? [] : [lostEnd] }
  const earlier = from === 1 && !log.isRestored ? beforeEmptyStart(log, pages) : undefined
  const replayed = earlier && replay(requestsIn(earlier))
  if (replayed)
    return { ...replayed, reasons: ['etcd has run on the damaged data. The writes since then are left out'] }
  const merged = merge(pages, requestsIn(log), isBehind ? Number.POSITIVE_INFINITY : from)
  const hasGap = from > pages.tree.appliedIndex + 1 && log.entries.length > 0
  return {
    ...merged,
    reasons: [
      ...(reachesEnd ? [] : [lostEnd]),
      ...(hasGap ? ['The log lacks writes that are newer than the database'] : []),
      ...lossesOf(merged),
      `The log does not prove the whole history. ${counted(merged.fromPages, 'object')} came from database pages, which have no checksums`,
    ],
  }
}

/** The log up to the term in which etcd started almost empty, if it has. */
function beforeEmptyStart(log: Log, { keys }: Pages): Log | undefined {
  if (!hasRunEmpty(keys) && kubeadmKeys.some((key) => keys.has(key))) return undefined
  const terms = new Set<number>()
  for (const [index, request] of requestsIn(log)) {
    const [compare] = request.type === 'transaction' ? request.compares : []
    if (compare?.key === systemNamespace && compare.value === 0) terms.add(log.entries[index - 1]?.term ?? 0)
  }
  const [, later] = terms
  return later ? { ...log, entries: log.entries.filter(({ term }) => term < later) } : undefined
}

const lostEnd = 'The end of the log is damaged or missing, so the last writes may be lost'

/** No page may have a write that the log lacks. A put or delete that spills may be garbled, and proves nothing. */
function explains({ keys }: Store, pages: Pages): boolean {
  for (const [key, own] of pages.keys) {
    const last = keys.get(key)
    const isOther = last?.revision === own.revision && last.createRevision !== own.createRevision
    if (last ? last.revision < own.revision || isOther : !own.spills && !own.doubt) return false
  }
  return true
}

const lossesOf = ({ lost }: Merged): string[] =>
  lost.length === 0
    ? []
    : [
        `${counted(lost.length, 'part')} of the database cannot be read, and the log does not cover that. Objects that were stored there may be missing or outdated, and cannot be named`,
      ]

const resourceForm = /^\/registry\/((?:services\/|[^/]*\.[^/]*\/)?[^/]+)\//

function countResources(keys: readonly (readonly [string, Version])[]): Record<string, number> {
  const counts = new Map<string, number>()
  for (const [key] of keys) {
    const resource = resourceForm.exec(key)?.[1]
    if (resource) counts.set(resource, (counts.get(resource) ?? 0) + 1)
  }
  return Object.fromEntries([...counts].sort())
}
