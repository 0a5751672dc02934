import { parseJson } from '../../../base/format.ts'
import {
  type Element,
  elementsOf,
  keyValueFields as fields,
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
} from '../bolt.ts'
import { type Message, parseMessage } from '../protobuf.ts'
import { type Node, type Root, type Tree, walkTree } from './tree.ts'
import { keyOf, leaseOf, type OpenFile, type Version } from './version.ts'

/** Finds revisions in every page of a database. Free pages count too, because they keep older copies. */

export interface StoredVersion extends Version {
  /** Part of it is on a page without a header, where nothing shows that a write was lost. */
  spills: boolean
  /** The newest tree leads to it. */
  isInTree: boolean
}

export interface Pages {
  /** The highest revision found for each key. */
  keys: Map<string, StoredVersion>
  tree: Tree
  /** The highest Raft index that any page records as applied. */
  appliedIndex: number
}

/** @param file undefined if the database is missing */
export function readPages(file: OpenFile | undefined): Pages {
  const keys: Pages['keys'] = new Map()
  if (!file) return { keys, tree: walkTree(new Map(), []), appliedIndex: 0 }
  const first = file.read(0, meta.bytes)
  const pageSize = isMeta(first) ? first.readUInt32LE(meta.pageSize) : 4096
  const pageAt = (id: number): Buffer | undefined => {
    const head = file.read(id * pageSize, headerBytes)
    const length = isPage(head, id) ? pagesIn(head) * pageSize : 0
    return length > 0 && length <= maxPageBytes ? file.read(id * pageSize, length) : undefined
  }
  const [nodes, roots] = [new Map<number, Node>(), [] as Root[]]
  for (let id = 2; id * pageSize < file.sizeBytes; id++) {
    const page = pageAt(id)
    const elements = page ? elementsOf(page) : []
    const revisions = elements.map((element) => (element ? revisionOf(element.key) : 0))
    if (!page || !revisions.some(Boolean)) {
      roots.push(...rootIn(elements))
      continue
    }
    const children = isBranch(page) ? elements.map((element) => element?.child ?? 0) : undefined
    const isOrdered = revisions.every((revision, at) => revision >= (revisions[at - 1] ?? 1))
    const isSound = isOrdered && (children !== undefined || isWhole(page, id, pageSize, elements))
    nodes.set(id, { revisions, children, isSound })
  }
  const tree = walkTree(nodes, roots)
  // Of two equal revisions, the one in a free page is more likely to be partly overwritten.
  for (const isInTree of [true, false])
    for (const [id, { children, isSound }] of nodes) {
      const page = !children && tree.leaves.has(id) === isInTree ? pageAt(id) : undefined
      if (page) addVersions(keys, page, { file, at: id * pageSize, pageSize, isSound, isInTree })
    }
  return {
    keys,
    tree,
    appliedIndex: roots.reduce((most, { appliedIndex }) => Math.max(most, appliedIndex), 0),
  }
}

/** Each commit writes a new list of the buckets, which has the `meta` bucket inline. */
function rootIn(elements: readonly (Element | undefined)[]): Root[] {
  const [keys, own] = ['key', 'meta'].map(
    (name) => elements.find((one) => one?.key.toString() === name)?.value,
  )
  if (!keys || !own || keys.length < headerBytes || own.length < 2 * headerBytes) return []
  const values = elementsOf(own.subarray(headerBytes))
  const appliedIndex = numberIn(values, 'consistent_index')
  return [{ page: uint64(keys, 0), appliedIndex, compacted: numberIn(values, 'scheduledCompactRev') }]
}

/** Undefined unless the value repeats its revision. A revision bump leaves an empty value. */
export function keyValueIn({ key, value }: Element): Message | undefined {
  const found = revisionOf(key) ? parseMessage(value) : undefined
  const expected = isTombstone(key) || value.length === 0 ? 0 : revisionOf(key)
  return found?.number(fields.modRevision) === expected ? found : undefined
}

/** Whether none of a leaf's further pages is blank or belongs to another node, and all of its values can be parsed. */
function isWhole(
  page: Buffer,
  id: number,
  pageSize: number,
  elements: readonly (Element | undefined)[],
): boolean {
  const last = elements.at(-1)?.value
  const usedBytes = last ? last.byteOffset - page.byteOffset + last.length : 0
  for (let count = 1; count * pageSize + headerBytes < usedBytes; count++) {
    const used = page.subarray(count * pageSize, Math.min((count + 1) * pageSize, usedBytes))
    if (isPage(used, id + count) || used.every((byte) => byte === 0)) return false
  }
  return elements.every((element) => element && keyValueIn(element))
}

interface Leaf {
  file: OpenFile
  at: number
  pageSize: number
  isSound: boolean
  isInTree: boolean
}

function addVersions(
  keys: Pages['keys'],
  page: Buffer,
  { file, at, pageSize, isSound, isInTree }: Leaf,
): void {
  for (const element of elementsOf(page)) {
    const found = element && keyValueIn(element)
    const key = found && keyOf(found.bytes(fields.key))
    if (!element || !found || !key) continue
    const [revision, value, known] = [revisionOf(element.key), found.bytes(fields.value), keys.get(key)]
    if (known && (known.revision > revision || (known.revision === revision && !known.doubt))) continue
    const doubt = isGarbled(key, value) ? 'is lost' : isSound ? undefined : 'may be garbled'
    if (known?.revision === revision && doubt && (doubt === 'is lost' || known.doubt !== 'is lost')) continue
    // A delete has nothing but its key.
    keys.set(key, {
      revision,
      createRevision: found.number(fields.createRevision),
      count: found.number(fields.version),
      lease: leaseOf(found.bigint(fields.lease)),
      file: isTombstone(element.key) ? undefined : file,
      at: at + value.byteOffset - page.byteOffset,
      length: value.length,
      doubt: isTombstone(element.key) ? undefined : doubt,
      spills: element.value.byteOffset - page.byteOffset + element.value.length > pageSize,
      isInTree: isInTree || known?.revision === revision,
    })
  }
}

const protobufMagic = 'k8s\0'

/** One object that the apiserver cannot decode makes every list of its kind fail. Encrypted ones cannot be checked. */
function isGarbled(key: string, value: Buffer): boolean {
  if (!key.startsWith('/registry/')) return false
  if (value[0] === 0) return true
  if (value[0] === '{'.charCodeAt(0)) return parseJson(value.toString()) === undefined
  if (value.toString('latin1', 0, protobufMagic.length) !== protobufMagic) return false
  const object = parseMessage(value.subarray(protobufMagic.length))?.bytes(2)
  const metadata = object && parseMessage(object)?.bytes(1)
  return !metadata || !parseMessage(metadata)
}
