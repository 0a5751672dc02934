import { closeSync, fstatSync, openSync } from 'node:fs'
import { setImmediate } from 'node:timers/promises'
import type { SnapshotContents, Unreadable } from '../../core/plan/restorable.ts'
import { decrypt } from '../encryption/decrypt.ts'
import { type KmsRequest, kmsKeyIdOf, kmsRequestFor } from '../encryption/kms.ts'
import type { KmsProvider, ProvidersOf } from '../encryption/providers.ts'
import { storedResource } from '../encryption/stored-resource.ts'
import { type Element, isTombstone, keyValueFields } from './bolt.ts'
import { openBuckets } from './database.ts'
import { parseMessage } from './protobuf.ts'

/** The objects of one resource that a KMS plugin has encrypted with one key. */
export interface KmsUse extends Omit<Unreadable, 'failure'> {
  provider: KmsProvider
  /** For the newest and the oldest object. Version 1 does not say which key it used, and keys change over time. */
  requests: KmsRequest[]
}

const revisionsPerTurn = 500
/** bbolt's header of a leaf element. */
const elementBytes = 16
/** No apiserver needs Events to start, and it stores its own bookkeeping without the providers. */
const skipped = /^(events|ranges|masterleases|peerserverleases)\//
const ownNamespace = '/namespaces/kube-system'

/**
 * Reads every current object in a snapshot as an apiserver with this prefix and these providers would, without etcd.
 * @throws if the file is truncated or corrupt
 */
export async function readContents(
  path: string,
  prefix: string,
  providersOf: ProvidersOf,
): Promise<SnapshotContents & { kmsUses: KmsUse[] }> {
  const [unreadable, kmsUses] = [new Map<string, Unreadable>(), new Map<string, KmsUse>()]
  const [prefixes, nodeCidrs]: [string[], string[]] = [[], []]
  let apiAddress: string | undefined
  let liveBytes = 0

  function read(key: string, value: Buffer): void {
    if (key.endsWith(ownNamespace)) prefixes.push(key.slice(0, -ownNamespace.length))
    const name = key.slice(prefix.length + 1)
    if (!key.startsWith(`${prefix}/`) || !name.includes('/') || skipped.test(name)) return
    const stored = storedResource(name)
    const result = decrypt(providersOf(stored), key, value)
    if ('plain' in result) {
      if (name === 'services/specs/default/kubernetes') apiAddress = specField(result.plain, 'clusterIP')
      if (name.startsWith('minions/')) nodeCidrs.push(specField(result.plain, 'podCIDR') ?? '')
      return
    }
    const resource = [stored.resource, stored.group].filter(Boolean).join('.')
    const first = { resource, count: 0, example: key }
    if ('failure' in result) {
      counted(unreadable, `${resource} ${result.failure}`, { ...first, ...result })
      return
    }
    const { kms: provider, envelope } = result
    const id = `${resource} ${provider.name} ${kmsKeyIdOf(provider.version, envelope)}`
    const { requests } = counted(kmsUses, id, { ...first, provider, requests: [] })
    requests.splice(1, 1, kmsRequestFor(provider.version, envelope))
  }

  const file = openSync(path, 'r')
  try {
    const buckets = openBuckets(file)
    const seen = new Set<string>()
    let count = 0
    for (const { key: revision, value: stored } of buckets.entriesOf('key')) {
      if (++count % revisionsPerTurn === 0) await setImmediate()
      const keyValue = parseMessage(stored)
      if (!keyValue) throw new Error('the database contains a corrupt revision')
      const key = keyValue.bytes(keyValueFields.key).toString()
      if (seen.has(key)) continue
      seen.add(key)
      if (isTombstone(revision)) continue
      liveBytes += elementBytes + revision.length + stored.length
      read(key, keyValue.bytes(keyValueFields.value))
    }
    return {
      sizeBytes: fstatSync(file).size,
      liveBytes,
      alarms: buckets.names.includes('alarm') ? Array.from(buckets.entriesOf('alarm'), alarmIn) : [],
      prefixes,
      unreadable: [...unreadable.values()],
      kmsUses: [...kmsUses.values()],
      apiAddress,
      nodeCidrs,
    }
  } finally {
    closeSync(file)
  }
}

/** The key is an etcdserverpb.AlarmMember, whose last byte is its type. */
const alarmIn = ({ key }: Element): SnapshotContents['alarms'][number] =>
  key.at(-1) === 2 ? 'CORRUPT' : 'NOSPACE'

function counted<T extends { count: number }>(groups: Map<string, T>, id: string, first: T): T {
  const group = groups.get(id) ?? first
  group.count++
  groups.set(id, group)
  return group
}

/** Their numbers in the protobuf messages ServiceSpec and NodeSpec. */
const specFields = { clusterIP: 3, podCIDR: 1 }
const protobufMagic = 'k8s\0'

function specField(object: Buffer, name: keyof typeof specFields): string | undefined {
  if (object.toString('latin1', 0, protobufMagic.length) !== protobufMagic)
    return new RegExp(`"${name}":"([^"]+)"`).exec(object.toString())?.[1]
  // The envelope's field 2 is the object, whose field 2 is its spec.
  const [spec] = parseMessage(object.subarray(protobufMagic.length))?.messages(2)[0]?.messages(2) ?? []
  return spec?.bytes(specFields[name]).toString() || undefined
}
