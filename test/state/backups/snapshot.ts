import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { bytesField } from '../../../src/kube/etcd/protobuf.ts'
import { writeDatabase } from '../../../src/kube/etcd/salvage/write-database.ts'

/** A Kubernetes object in protobuf, with one string in its spec. */
export const stored = (field = 1, text = ''): Buffer =>
  Buffer.concat([Buffer.from('k8s\0'), bytesField(2, bytesField(2, bytesField(field, Buffer.from(text))))])

/** An etcd database with these keys and values, and a kube-system namespace. */
export function snapshotWith(
  objects: Record<string, Buffer | string> = {},
  prefix = '/registry',
  lease = '',
): Buffer {
  const keys = Object.entries({ 'namespaces/kube-system': stored(), ...objects }).map(([key, given], at) => {
    const value = Buffer.from(given)
    const file = { sizeBytes: value.length, read: () => value }
    const version = { revision: at + 2, createRevision: at + 2, count: 1, lease }
    return [`${prefix}/${key}`, { ...version, file, at: 0, length: value.length }] as const
  })
  const folder = mkdtempSync(join(tmpdir(), 'snapshot-'))
  try {
    writeDatabase(join(folder, 'db'), keys, new Map())
    return readFileSync(join(folder, 'db'))
  } finally {
    rmSync(folder, { recursive: true })
  }
}

/** The key of a lease has 8 bytes, as has this AlarmMember. So the bucket `alarm` can share the page of `lease`. */
export function snapshotWithAlarm(type: 'NOSPACE' | 'CORRUPT'): Buffer {
  const snapshot = snapshotWith({}, '/registry', String(0x08_8181818101_10_01n + BigInt(type === 'CORRUPT')))
  const leaseAt = snapshot.indexOf('lease') + 'lease'.length
  snapshot.copy(snapshot, snapshot.indexOf('alarm') + 'alarm'.length, leaseAt, leaseAt + 8)
  return snapshot
}
