import { closeSync, fstatSync, openSync, readSync } from 'node:fs'

/** @see bbolt internal/common: page.go, meta.go and bucket.go */
const magic = 0xed0cdaed
const meta = { magic: 16, pageSize: 24, root: 32, pageCount: 56, transaction: 64, bytes: 80 } as const
/** The size of a page header, a page element and a bucket header. */
const headerBytes = 16
const [branchFlag, leafFlag] = [1, 2]
/** Ends a cycle in a corrupt file. */
const maxDepth = 32

type Entry = Record<'key' | 'value', Buffer>
type Entries = Generator<Entry, undefined>

/**
 * Reads the last revision and the last applied Raft index from a member's database, for hosts that have no etcdutl.
 * It takes no lock and reads only a few pages.
 * @throws if the file is truncated, or those pages are corrupt
 */
export function readDatabaseStatus(path: string): { revision: number; appliedIndex: number } {
  const file = openSync(path, 'r')
  try {
    const bucket = openBuckets(file)
    const revision = bucket('key').next().value?.key.readBigUInt64BE()
    const applied = valueIn(bucket('meta'), 'consistent_index').readBigUInt64BE()
    return { revision: Number(revision ?? 0), appliedIndex: Number(applied) }
  } finally {
    closeSync(file)
  }
}

/** A revision has 17 bytes, and one more if it deleted its key (etcd server/storage/mvcc/revision.go). */
const tombstoneBytes = 18

/**
 * Yields every revision in a database or snapshot, newest first. `keyValue` is protobuf, and valid until the next one.
 * @throws if the file is truncated or corrupt
 */
export function* readRevisions(path: string): Generator<{ keyValue: Buffer; isTombstone: boolean }> {
  const file = openSync(path, 'r')
  try {
    for (const { key, value } of openBuckets(file)('key'))
      yield { keyValue: value, isTombstone: key.length === tombstoneBytes }
  } finally {
    closeSync(file)
  }
}

const corrupt = (): Error => new Error('the database is truncated or corrupt')
const uint64 = (bytes: Buffer, at: number): number => Number(bytes.readBigUInt64LE(at))

function valueIn(entries: Entries, name: string): Buffer {
  for (const { key, value } of entries) if (key.toString() === name) return value
  throw corrupt()
}

/** @returns a reader of a bucket's entries, last first. Each entry is valid until the next one is read. */
function openBuckets(file: number): (name: 'key' | 'meta') => Entries {
  const { size } = fstatSync(file)
  /** One for each level of the tree, so that memory does not grow with the file. */
  const buffers: Buffer[] = []
  function read(at: number, length: number, depth: number): Buffer {
    if (at + length > size) throw corrupt()
    const former = buffers[depth]
    const bytes = former && former.length >= length ? former : Buffer.alloc(length)
    buffers[depth] = bytes
    readSync(file, bytes, 0, length, at)
    return bytes.subarray(0, length)
  }
  const first = read(0, meta.bytes, 0)
  const pageSize = first.readUInt32LE(meta.pageSize)
  const second = read(pageSize, meta.bytes, 1)
  const newest = uint64(second, meta.transaction) > uint64(first, meta.transaction) ? second : first
  if (newest.readUInt32LE(meta.magic) !== magic || uint64(newest, meta.pageCount) * pageSize > size)
    throw corrupt()
  const bucketsPage = uint64(newest, meta.root)

  function pageAt(id: number, depth = 0): Buffer {
    const page = read(id * pageSize, pageSize, depth)
    const overflow = page.readUInt32LE(12)
    return overflow === 0 ? page : read(id * pageSize, (1 + overflow) * pageSize, depth)
  }
  function* entriesOf(page: Buffer, depth = 0): Entries {
    const flags = page.readUInt16LE(8)
    if ((flags !== leafFlag && flags !== branchFlag) || depth > maxDepth) throw corrupt()
    for (let at = page.readUInt16LE(10); at > 0; at--) {
      const element = page.subarray(at * headerBytes)
      if (flags === leafFlag) yield leafEntry(element)
      else yield* entriesOf(pageAt(uint64(element, 8), depth + 1), depth + 1)
    }
  }
  return (name) => {
    const bucket = valueIn(entriesOf(pageAt(bucketsPage)), name)
    const root = uint64(bucket, 0)
    // A small bucket is stored inline.
    return entriesOf(root === 0 ? bucket.subarray(headerBytes) : pageAt(root))
  }
}

function leafEntry(element: Buffer): Entry {
  const keyAt = element.readUInt32LE(4)
  const valueAt = keyAt + element.readUInt32LE(8)
  return {
    key: element.subarray(keyAt, valueAt),
    value: element.subarray(valueAt, valueAt + element.readUInt32LE(12)),
  }
}
