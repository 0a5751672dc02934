import { closeSync, fstatSync, openSync, readSync } from 'node:fs'
import {
  type Element,
  elementsOf,
  headerBytes,
  isBranch,
  isMeta,
  isPage,
  isTombstone,
  maxPageBytes,
  meta,
  numberIn,
  pagesIn,
  revisionOf,
  uint64,
} from './bolt.ts'

/** Reads a member's database or a snapshot without etcd. It takes no lock. */

/** Ends a cycle in a corrupt file. */
const maxDepth = 32

/**
 * Reads the last revision and the last applied Raft index from a member's database, for hosts that have no etcdutl.
 * It reads only a few pages.
 * @throws if the file is truncated, or those pages are corrupt
 */
export function readDatabaseStatus(path: string): { revision: number; appliedIndex: number } {
  const file = openSync(path, 'r')
  try {
    const buckets = openBuckets(file)
    const last = buckets.entriesOf('key').next().value
    return {
      revision: last ? revisionOf(last.key) : 0,
      appliedIndex: numberIn(buckets.entriesOf('meta'), 'consistent_index'),
    }
  } finally {
    closeSync(file)
  }
}

/**
 * Yields every revision in a database or snapshot, newest first. `keyValue` is protobuf, and valid until the next one.
 * @throws if the file is truncated or corrupt
 */
export function* readRevisions(path: string): Generator<{ keyValue: Buffer; isTombstone: boolean }> {
  const file = openSync(path, 'r')
  try {
    for (const { key, value } of openBuckets(file).entriesOf('key'))
      yield { keyValue: value, isTombstone: isTombstone(key) }
  } finally {
    closeSync(file)
  }
}

const corrupt = (where = ''): Error => new Error(`the database is truncated or corrupt${where}`)

interface Buckets {
  names: string[]
  /** The last one first. Each is valid until the next one is read. */
  entriesOf(name: string): Generator<Element, undefined>
}

/** @throws if the pages that it reads do not form a tree */
export function openBuckets(file: number): Buckets {
  const { size } = fstatSync(file)
  /** One for each level of the tree, so that memory does not grow with the file. */
  const buffers: Buffer[] = []
  function read(at: number, length: number, depth: number): Buffer {
    if (at + length > size || length > maxPageBytes) throw corrupt()
    const former = buffers[depth]
    const bytes = former && former.length >= length ? former : Buffer.alloc(length)
    buffers[depth] = bytes
    readSync(file, bytes, 0, length, at)
    return bytes.subarray(0, length)
  }
  const first = read(0, meta.bytes, 0)
  const pageSize = isMeta(first) ? first.readUInt32LE(meta.pageSize) : 4096
  const [newest] = [first, read(pageSize, meta.bytes, 1)]
    .filter(isMeta)
    .sort((one, other) => uint64(other, meta.transaction) - uint64(one, meta.transaction))
  if (!newest || uint64(newest, meta.pageCount) * pageSize > size) throw corrupt()
  const bucketsPage = uint64(newest, meta.root)

  function pageAt(id: number, depth: number): Buffer {
    const page = read(id * pageSize, pageSize, depth)
    if (!isPage(page, id) || depth > maxDepth) throw corrupt(` at page ${id}`)
    return pagesIn(page) === 1 ? page : read(id * pageSize, pagesIn(page) * pageSize, depth)
  }
  /** @param from the page's first key, according to its parent @param to the first key of the next page */
  function* walk(page: Buffer, depth = 0, from?: Buffer, to?: Buffer): Generator<Element, undefined> {
    const elements = elementsOf(page)
    const where = ` at page ${uint64(page, 0)}`
    if (from && !elements[0]?.key.equals(from)) throw corrupt(where)
    let next = to
    for (const element of elements.reverse()) {
      if (!element || (next && element.key.compare(next) >= 0)) throw corrupt(where)
      if (isBranch(page)) yield* walk(pageAt(element.child, depth + 1), depth + 1, element.key, next)
      else yield element
      next = element.key
    }
  }
  const buckets = new Map<string, Buffer>()
  for (const { key, value } of walk(pageAt(bucketsPage, 0))) buckets.set(key.toString(), Buffer.from(value))
  return {
    names: [...buckets.keys()],
    entriesOf(name) {
      const bucket = buckets.get(name)
      const root = bucket && bucket.length >= headerBytes ? uint64(bucket, 0) : 0
      if (root !== 0) return walk(pageAt(root, 0))
      // A small bucket is stored inline.
      if (!bucket || bucket.length < 2 * headerBytes) throw corrupt()
      return walk(bucket.subarray(headerBytes))
    },
  }
}
