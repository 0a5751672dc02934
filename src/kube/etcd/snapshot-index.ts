import { hash } from 'node:crypto'
import { setImmediate } from 'node:timers/promises'
import { parseJson, type RecordOf, structFormat } from '../../base/format.ts'
import { boolean, listOf, mapOf, number, optional, string, struct } from '../../base/shape.ts'
import { readRevisions } from './database.ts'
import { Message, parseMessage } from './protobuf.ts'

/** Lists what a snapshot contains, so that a search does not have to download it. */
export const indexFormat = structFormat({
  /** A recreated namespace has another `createRevision`. Unlike its UID, that is never encrypted. */
  namespaces: listOf(struct({ name: string, createRevision: number, isTerminating: boolean })),
  /** Each resource's path in etcd, such as `secrets` or `example.com/widgets`, with the names that its CRD declares. */
  resources: mapOf(listOf(string)),
  /** The concatenated digests of the namespaced objects that are not terminating. Unset if there are too many. */
  objects: optional(string),
})
export type SnapshotIndex = RecordOf<typeof indexFormat>

/** Limits the agent's memory, and the digests to 400 kB. */
const maxObjects = 50_000
const digestLength = 8
const revisionsPerTurn = 500
const definitions = 'apiextensions.k8s.io/customresourcedefinitions'
const keyForm = /^\/registry\/((?:services\/|[^/]*\.[^/]*\/)?[^/]+)\/(?:([^/]+)\/)?([^/]+)$/

const digestOf = (resource: string, namespace: string, name: string): string =>
  hash('sha256', `${resource}/${namespace}/${name}`, 'base64').slice(0, digestLength)

export const hasObject = ({ objects = '' }: SnapshotIndex, ...key: Parameters<typeof digestOf>): boolean =>
  objects.includes(digestOf(...key))

/**
 * Reads a snapshot file directly, without etcd.
 * @param only indexes the objects of this namespace, however many it has
 * @throws if the file is corrupt, or has no Kubernetes data
 */
export async function indexSnapshot(file: string, only?: string): Promise<SnapshotIndex> {
  const namespaces: SnapshotIndex['namespaces'][number][] = []
  const resources = new Map<string, string[]>()
  const seen = new Set<string>()
  let objects: string[] | undefined = []
  let count = 0
  for (const { keyValue, isTombstone } of readRevisions(file)) {
    if (++count % revisionsPerTurn === 0) await setImmediate()
    const [, resource = '', namespace = '', name = ''] =
      keyForm.exec(`${bytesAt(keyValue, fields.key)}`) ?? []
    const isWanted = namespace
      ? objects && resource !== 'events' && namespace === (only ?? namespace)
      : resource === 'namespaces' || resource === definitions
    if (!isWanted) continue
    const digest = digestOf(resource, namespace, name)
    if (seen.has(digest)) continue
    seen.add(digest)
    if (only === undefined && seen.size > maxObjects) objects = undefined
    if (isTombstone) continue
    const value = bytesAt(keyValue, fields.value)
    if (resource === 'namespaces') {
      const createRevision = parseMessage(keyValue)?.number(fields.createRevision) ?? 0
      namespaces.push({ name, createRevision, isTerminating: isTerminating(value) })
    } else if (resource === definitions) {
      resources.set(name.replace(/^([^.]+)\.(.*)/, '$2/$1'), acceptedNames(value))
    } else if (!isTerminating(value)) {
      objects?.push(digest)
      if (!resources.has(resource)) resources.set(resource, [])
    }
  }
  if (namespaces.length === 0) throw new Error('it has no namespaces under /registry')
  return { namespaces, resources: Object.fromEntries(resources), objects: objects?.join('') }
}

export interface StoredObject {
  /** Its path in etcd, as in an index. */
  resource: string
  name: string
  /** False for an encrypted object. */
  hasOwner: boolean
}

/**
 * The objects of a namespace in a snapshot file, except those that are terminating.
 * @throws if the file is corrupt
 */
export async function listSnapshot(file: string, only: string): Promise<StoredObject[]> {
  const objects: StoredObject[] = []
  const seen = new Set<string>()
  let count = 0
  for (const { keyValue, isTombstone } of readRevisions(file)) {
    if (++count % revisionsPerTurn === 0) await setImmediate()
    const [key = '', resource = '', namespace, name = ''] =
      keyForm.exec(`${bytesAt(keyValue, fields.key)}`) ?? []
    if (namespace !== only || seen.has(key)) continue
    seen.add(key)
    const value = bytesAt(keyValue, fields.value)
    if (!isTombstone && !isTerminating(value))
      objects.push({ resource, name, hasOwner: hasMetadata(value, 'ownerReferences') })
  }
  return objects
}

/** A CRD is up to a megabyte of JSON, so only this part of its status is parsed. */
function acceptedNames(definition: Buffer): string[] {
  const label = '"acceptedNames":'
  const at = definition.lastIndexOf(label)
  if (at < 0) return []
  const names = parseJson(definition.toString('utf8', at + label.length, definition.indexOf('}', at) + 1))
  const { kind = '', shortNames = [] } = (names ?? {}) as { kind?: string; shortNames?: string[] }
  return [kind.toLowerCase(), ...shortNames]
}

const isTerminating = (value: Buffer): boolean => hasMetadata(value, 'deletionTimestamp')

/** False for an encrypted object. */
function hasMetadata(value: Buffer, field: 'deletionTimestamp' | 'ownerReferences'): boolean {
  if (value.toString('latin1', 0, protobufMagic.length) === protobufMagic) {
    const metadata = bytesAt(bytesAt(value.subarray(protobufMagic.length), fields.raw), fields.metadata)
    return bytesAt(metadata, fields[field]).length > 0
  }
  if (!value.includes(`"${field}":${field === 'ownerReferences' ? '[' : '"'}`)) return false
  const object = parseJson(value.toString()) as
    | { metadata?: Record<string, string | unknown[] | null> }
    | undefined
  return !!object?.metadata?.[field]?.length
}

const protobufMagic = 'k8s\0'
/** Protobuf field numbers in etcd's KeyValue, and in Kubernetes' Unknown, objects and ObjectMeta. */
const fields = {
  key: 1,
  createRevision: 2,
  value: 5,
  raw: 2,
  metadata: 1,
  deletionTimestamp: 9,
  ownerReferences: 13,
} as const

const bytesAt = (message: Buffer, field: number): Buffer =>
  (parseMessage(message, field) ?? new Message()).bytes(field)
