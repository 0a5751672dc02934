import type { Pages, StoredVersion } from './read-pages.ts'
import type { Store } from './replay.ts'
import { covers, hasPut, type Requests, type Transaction, type Write } from './requests.ts'
import type { Range } from './tree.ts'
import { deletedAt, kubeadmKeys, type Version } from './version.ts'

/**
 * Combines the pages with a log that begins late or has gaps. Such a log does not show which requests etcd refused, or
 * which revisions the others got. But an apiserver names the revision that it replaces, and only the first request
 * that names one can succeed. Pure.
 */

/** The last write to a key that seems to have succeeded. */
interface Logged {
  put: Write['put']
  index: number
  /** Its own revision is higher than this. */
  after: number
  /** A revision that was certainly reached before it. */
  clock: number
  /** The highest revision of this key that a request has named. */
  named: number
  /** It creates the key, but failed if that existed before the log begins. */
  isTentative: boolean
}

export const systemNamespace = '/registry/namespaces/kube-system'

/** If etcd starts almost empty, an apiserver creates that namespace again. It is then younger than its objects. */
export function hasRunEmpty(stored: Pages['keys']): boolean {
  const createdAt = stored.get(systemNamespace)?.createRevision ?? 0
  return kubeadmKeys.some((key) => (stored.get(key)?.createRevision || createdAt) < createdAt)
}

export interface Merged extends Store {
  /** The revisions that neither a page nor the log has. Nothing names the keys that they wrote. */
  lost: Range[]
  /** How many keys come from pages. */
  fromPages: number
}

/** @param unbrokenFrom the index from which the log misses no entry, up to the newest one in the database */
export function merge({ keys: stored, tree }: Pages, requests: Requests, unbrokenFrom: number): Merged {
  const { logged, leases, revoked, coveredFrom, clock } = follow(requests, stored, unbrokenFrom)
  const puts = [...stored.values()].flatMap(({ file, revision }) => (file ? revision : []))
  // The pages that etcd then wrote seem to prove that everything between its old and new revisions was compacted.
  const isMisled = hasRunEmpty(stored)
  const compacted = isMisled ? new Set<number>() : tree.compactedAmong(puts)
  // An old page can be a small, valid tree.
  const hasLostStart = puts.some((revision) => revision < tree.first && !compacted.has(revision))
  const holes: Range[] = [
    ...(isMisled || hasLostStart ? [[0, isMisled ? Number.POSITIVE_INFINITY : tree.first] as const] : []),
    ...tree.holes,
  ]
  const lost = holes.filter(([from]) => from < coveredFrom)
  const lastHole = holes.reduce((most, [, to]) => Math.max(most, to), 0)
  const isCompacted = (own: StoredVersion): boolean => compacted.has(own.revision)

  function isSuperseded(write: Logged, own: StoredVersion | undefined): boolean {
    if (own && (own.revision > write.after || (write.isTentative && own.file && !isCompacted(own))))
      return true
    // A gap can hide a delete that the database has applied and compacted.
    return write.index < unbrokenFrom && write.index <= tree.appliedIndex && lastHole <= write.clock
  }

  function fromPage(own: StoredVersion): Version {
    if (!own.file || isCompacted(own)) return deletedAt(own.revision)
    if (own.doubt === 'is lost') return { ...deletedAt(own.revision), doubt: own.doubt }
    const isInHole = !own.isInTree && lost.some(([from, to]) => own.revision >= from && own.revision < to)
    return isInHole ? { ...own, doubt: own.doubt ?? 'may have been deleted' } : own
  }

  const keys: Store['keys'] = new Map()
  let [revision, fromPages] = [clock, 0]
  for (const own of stored.values()) revision = Math.max(revision, own.revision)
  for (const [key, own] of stored) if (!logged.has(key)) keys.set(key, fromPage(own))
  for (const [key, write] of logged) {
    const [own, { put }] = [stored.get(key), write]
    if (!isSuperseded(write, own)) {
      revision++
      const createRevision = (write.after === write.named && own?.createRevision) || revision
      const doubt = write.index < unbrokenFrom ? 'may be outdated' : undefined
      const count = (own?.count ?? 0) + 1
      keys.set(key, put ? { revision, createRevision, count, ...put, doubt } : deletedAt(revision))
    } else if (own) {
      // Only the log's copy of a value has a checksum.
      const isLast = write.index >= unbrokenFrom && own.revision > write.after
      const isSame = put?.length === own.length && own.file && (own.doubt || (own.spills && isLast))
      keys.set(key, fromPage(isSame ? { ...own, ...put, doubt: undefined } : own))
    }
  }
  for (const [key, version] of keys)
    if (revoked.has(version.lease)) keys.delete(key)
    else if (version.file && version.file === stored.get(key)?.file) fromPages++
  return { keys, leases, lost, fromPages }
}

function follow(requests: Requests, stored: Pages['keys'], unbrokenFrom: number) {
  const [logged, leases] = [new Map<string, Logged>(), new Map<string, number>()]
  const [revoked, alarms] = [new Set<string>(), new Set<string>()]
  let [clock, coveredFrom] = [0, Number.POSITIVE_INFINITY]

  function apply(index: number, { compares, success }: Transaction): void {
    const named = compares.find(({ field, result }) => field === 'revision' && result === 'equal')?.value
    if (named && named > clock && index >= unbrokenFrom) coveredFrom = Math.min(coveredFrom, named)
    clock = Math.max(clock, named ?? 0)
    for (const { put, ...range } of success) {
      const known = range.end ? new Set([...stored.keys(), ...logged.keys()]) : [range.key]
      for (const key of [...known].filter((one) => covers(range, one))) {
        const last = logged.get(key)
        const exists = last?.put && !revoked.has(last.put.lease)
        if (named === 0 ? exists : named && named <= (last?.named ?? 0)) continue
        const isTentative = named === 0 && !last
        logged.set(key, {
          put,
          index,
          after: named || clock,
          clock,
          named: named || (last?.named ?? 0),
          isTentative,
        })
      }
    }
  }

  for (const [index, request] of requests) {
    if (request.type === 'grant') leases.set(request.lease, request.ttlSeconds)
    if (request.type === 'revoke' && request.lease) revoked.add(request.lease)
    if (request.type === 'no-space') alarms[request.isActive ? 'add' : 'delete'](request.member)
    if (request.type === 'transaction' && !(alarms.size > 0 && hasPut(request))) apply(index, request)
  }
  return { logged, leases, revoked, coveredFrom, clock }
}
