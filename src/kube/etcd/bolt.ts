/** The pages of etcd's database. @see bbolt internal/common: page.go, meta.go and bucket.go */

export const magic = 0xed0cdaed
/** Offsets in the first two pages. */
export const meta = {
  magic: 16,
  version: 20,
  pageSize: 24,
  root: 32,
  freelist: 48,
  pageCount: 56,
  transaction: 64,
  checksum: 72,
  bytes: 80,
} as const
/** The size of a page header, a page element and a bucket header. */
export const headerBytes = 16
export const pageFlags = { branch: 1, leaf: 2, meta: 4 } as const
/** A leaf holds a few values of at most 10 MB, so a larger size is garbage. */
export const maxPageBytes = 64 * 2 ** 20

/** A branch's element has a child, and a leaf's has a value. */
export interface Element {
  key: Buffer
  value: Buffer
  child: number
}

export const uint64 = (bytes: Buffer, at: number): number => Number(bytes.readBigUInt64LE(at))

export const isBranch = (page: Buffer): boolean => page.readUInt16LE(8) === pageFlags.branch

/** Whether these bytes begin the branch or leaf with this ID. The further pages of a large one have no header. */
export const isPage = (bytes: Buffer, id: number): boolean =>
  bytes.length >= headerBytes &&
  (isBranch(bytes) || bytes.readUInt16LE(8) === pageFlags.leaf) &&
  uint64(bytes, 0) === id

export const pagesIn = (page: Buffer): number => 1 + page.readUInt32LE(12)

/** Views into the page. An element that points outside of it is undefined. */
export function elementsOf(page: Buffer): (Element | undefined)[] {
  const count = Math.min(page.readUInt16LE(10), Math.floor(page.length / headerBytes) - 1)
  const hasChildren = isBranch(page)
  return Array.from({ length: count }, (_, index) => {
    const at = (index + 1) * headerBytes
    const word = (offset: number): number => page.readUInt32LE(at + offset)
    const keyAt = at + word(hasChildren ? 0 : 4)
    const valueAt = keyAt + word(hasChildren ? 4 : 8)
    const end = valueAt + (hasChildren ? 0 : word(12))
    if (end > page.length || valueAt === keyAt) return undefined
    const child = hasChildren ? uint64(page, at + 8) : 0
    return { key: page.subarray(keyAt, valueAt), value: page.subarray(valueAt, end), child }
  })
}

/** FNV-1a, which protects only these two pages. */
export function metaChecksum(page: Buffer): bigint {
  let sum = 0xcbf29ce484222325n
  for (const byte of page.subarray(meta.magic, meta.checksum))
    sum = BigInt.asUintN(64, (sum ^ BigInt(byte)) * 0x100000001b3n)
  return sum
}

export const isMeta = (page: Buffer): boolean =>
  page.length >= meta.bytes &&
  page.readUInt32LE(meta.magic) === magic &&
  page.readBigUInt64LE(meta.checksum) === metaChecksum(page)

/** A key in the `key` bucket is a revision, and has one more byte if that deleted its key (etcd's mvcc/revision.go). */
export const revisionBytes = 17
export const isTombstone = (key: Buffer): boolean => key.length === revisionBytes + 1

/** Zero if the key is no revision. */
export function revisionOf(key: Buffer): number {
  const isRevision = (key.length === revisionBytes || isTombstone(key)) && key[8] === 0x5f
  const revision = isRevision ? Number(key.readBigUInt64BE()) : 0
  return Number.isSafeInteger(revision) ? revision : 0
}

/** The fields of a value in that bucket, an mvccpb.KeyValue. */
export const keyValueFields = {
  key: 1,
  createRevision: 2,
  modRevision: 3,
  version: 4,
  value: 5,
  lease: 6,
} as const

/** A number in the `meta` bucket; zero if it is not set. */
export function numberIn(elements: Iterable<Element | undefined>, name: string): number {
  for (const element of elements)
    if (element?.key.toString() === name && element.value.length >= 8)
      return Number(element.value.readBigUInt64BE())
  return 0
}
