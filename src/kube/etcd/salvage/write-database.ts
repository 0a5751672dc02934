import { closeSync, fsyncSync, openSync, writevSync } from 'node:fs'
import {
  keyValueFields as fields,
  headerBytes,
  magic,
  meta,
  metaChecksum,
  pageFlags,
  revisionBytes,
} from '../bolt.ts'
import { bytesField, numberField } from '../protobuf.ts'
import type { Version } from './version.ts'

/** Writes keys into a new database. Loading them into a running etcd would need memory for all of their values. */

const pageSize = 4096
const maxChildren = 100
/** That of Events, which are most of the keys with a lease. */
const defaultTtlSeconds = 3_600
/** `etcdutl snapshot restore` fills in the membership. */
const emptyBuckets = [
  'alarm',
  'auth',
  'authRoles',
  'authUsers',
  'cluster',
  'members',
  'members_removed',
  'meta',
]

type Entry = Record<'key' | 'value', Buffer>
type Child = { key: Buffer; page: number }

/** @param keys none of them is deleted */
export function writeDatabase(
  path: string,
  keys: readonly (readonly [string, Version])[],
  leases: ReadonlyMap<string, number>,
): void {
  const file = openSync(path, 'w', 0o600)
  let pageCount = 2
  function writeAt(page: Buffer, id: number): void {
    const pages = Math.ceil(page.length / pageSize)
    page.writeBigUInt64LE(BigInt(id))
    page.writeUInt32LE(pages - 1, 12)
    const written = writevSync(file, [page, Buffer.alloc(pages * pageSize - page.length)], id * pageSize)
    if (written < pages * pageSize) throw new Error(`${path}: no space left on device`)
  }
  function append(page: Buffer): number {
    const id = pageCount
    writeAt(page, id)
    pageCount += Math.ceil(page.length / pageSize)
    return id
  }
  try {
    const buckets = [
      { name: 'key', value: writeBucket(revisionsOf(keys), append) },
      { name: 'lease', value: writeBucket(leasesOf(keys, leases), append) },
      ...emptyBuckets.map((name) => ({ name, value: writeBucket([], append) })),
    ]
    const entries = buckets.map(({ name, value }) => ({ key: Buffer.from(name), value }))
    const root = append(
      leafOf(
        entries.sort((one, other) => one.key.compare(other.key)),
        true,
      ),
    )
    for (const id of [0, 1]) writeAt(metaOf(root, pageCount, id), id)
    fsyncSync(file)
  } finally {
    closeSync(file)
  }
}

function* revisionsOf(keys: readonly (readonly [string, Version])[]): Generator<Entry> {
  let [previous, sub] = [0, 0]
  for (const [name, version] of keys.toSorted(([, one], [, other]) => one.revision - other.revision)) {
    const { revision, createRevision, count, lease, file, at, length } = version
    sub = revision === previous ? sub + 1 : 0
    previous = revision
    const key = Buffer.alloc(revisionBytes, '_')
    key.writeBigUInt64BE(BigInt(revision))
    key.writeBigUInt64BE(BigInt(sub), 9)
    const value = Buffer.concat([
      bytesField(fields.key, Buffer.from(name, 'latin1')),
      numberField(fields.createRevision, Math.min(createRevision, revision)),
      numberField(fields.modRevision, revision),
      numberField(fields.version, Math.min(count, revision)),
      bytesField(fields.value, file?.read(at, length) ?? Buffer.alloc(0)),
      numberField(fields.lease, BigInt.asUintN(64, BigInt(lease))),
    ])
    yield { key, value }
  }
}

function leasesOf(keys: readonly (readonly [string, Version])[], ttls: ReadonlyMap<string, number>): Entry[] {
  const used = new Set(keys.flatMap(([, { lease }]) => lease || []))
  const entries = [...used].map((lease) => {
    const [id, key] = [BigInt.asUintN(64, BigInt(lease)), Buffer.alloc(8)]
    key.writeBigUInt64BE(id)
    return {
      key,
      value: Buffer.concat([numberField(1, id), numberField(2, ttls.get(lease) ?? defaultTtlSeconds)]),
    }
  })
  return entries.sort((one, other) => one.key.compare(other.key))
}

/** Builds the tree from its leaves up. @param entries in order @returns the bucket's header */
function writeBucket(entries: Iterable<Entry>, append: (page: Buffer) => number): Buffer {
  let [level, pending, usedBytes] = [[] as Child[], [] as Entry[], headerBytes]
  function flush(): void {
    if (pending[0]) level.push({ key: pending[0].key, page: append(leafOf(pending)) })
    pending = []
    usedBytes = headerBytes
  }
  for (const entry of entries) {
    const bytes = headerBytes + entry.key.length + entry.value.length
    // Leaves of several pages waste less space than leaves of one.
    if (usedBytes + bytes > 4 * pageSize) flush()
    pending.push(entry)
    usedBytes += bytes
  }
  flush()
  while (level.length > 1) {
    // Equal shares, because bbolt rejects a branch with one child.
    const [children, count] = [level, Math.ceil(level.length / maxChildren)]
    const startOf = (at: number): number => Math.floor((at * children.length) / count)
    level = Array.from({ length: count }, (_, at) => {
      const own = children.slice(startOf(at), startOf(at + 1))
      return { key: own[0]?.key ?? Buffer.alloc(0), page: append(branchOf(own)) }
    })
  }
  const header = Buffer.alloc(headerBytes)
  header.writeBigUInt64LE(BigInt(level[0]?.page ?? 0))
  return level[0] ? header : Buffer.concat([header, leafOf([])])
}

function headOf(flags: number, count: number): Buffer {
  const head = Buffer.alloc((1 + count) * headerBytes)
  head.writeUInt16LE(flags, 8)
  head.writeUInt16LE(count, 10)
  return head
}

function leafOf(entries: readonly Entry[], hasBuckets = false): Buffer {
  const head = headOf(pageFlags.leaf, entries.length)
  let end = head.length
  for (const [index, { key, value }] of entries.entries()) {
    const at = (index + 1) * headerBytes
    for (const [word, number] of [Number(hasBuckets), end - at, key.length, value.length].entries())
      head.writeUInt32LE(number, at + 4 * word)
    end += key.length + value.length
  }
  return Buffer.concat([head, ...entries.flatMap(({ key, value }) => [key, value])])
}

function branchOf(children: readonly Child[]): Buffer {
  const head = headOf(pageFlags.branch, children.length)
  let end = head.length
  for (const [index, { key, page }] of children.entries()) {
    const at = (index + 1) * headerBytes
    head.writeUInt32LE(end - at, at)
    head.writeUInt32LE(key.length, at + 4)
    head.writeBigUInt64LE(BigInt(page), at + 8)
    end += key.length
  }
  return Buffer.concat([head, ...children.map(({ key }) => key)])
}

function metaOf(root: number, pageCount: number, transaction: number): Buffer {
  const page = Buffer.concat([headOf(pageFlags.meta, 0)], meta.bytes)
  page.writeUInt32LE(magic, meta.magic)
  page.writeUInt32LE(2, meta.version)
  page.writeUInt32LE(pageSize, meta.pageSize)
  page.writeBigUInt64LE(BigInt(root), meta.root)
  // There is none, as in etcd's own files.
  page.writeBigInt64LE(-1n, meta.freelist)
  page.writeBigUInt64LE(BigInt(pageCount), meta.pageCount)
  page.writeBigUInt64LE(BigInt(transaction), meta.transaction)
  page.writeBigUInt64LE(metaChecksum(page), meta.checksum)
  return page
}
