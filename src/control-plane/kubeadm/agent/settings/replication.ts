import { createCipheriv, createDecipheriv, hkdfSync, randomBytes } from 'node:crypto'
import type { KeyValues } from '../../../../kube/etcd/key-values.ts'
import type { SecretsKey } from '../../../../state/pki/secrets-keys.ts'
import type { RevisionId } from '../../host/revision.ts'

/**
 * Masters and spares exchange files through etcd, and the highest revision wins. The files on their disks are the
 * originals: after a restore of etcd, the agents publish them again, so the restore rewinds nothing.
 */

export type ReplicationClient = Pick<KeyValues, 'range' | 'get' | 'put' | 'delete'>

export interface ReplicatedFile extends RevisionId {
  kind: 'spec' | 'settings'
  read(): Promise<string>
  /** Only masters and spares have it. The files contain passwords, which must not end up in etcd snapshots. */
  secret: SecretsKey
}

/** etcd rejects requests above 1.5 MiB, and Base64 adds a third. Only commands copy larger files. */
const largestBytes = 2 ** 20
const [nonceBytes, tagBytes] = [12, 16]

/**
 * The revision is part of the key, so listing the keys is enough to compare, and no write can replace a newer one. So is
 * the secret's name: after a CA rotation, the agents ignore what they can no longer decrypt, and publish anew.
 */
const prefixOf = ({ lineage, secret, kind }: ReplicatedFile): string =>
  `/holdfast/spec/${lineage}/${secret.name}/${kind}/`

/** The revisions in etcd. */
export async function publishedRevisions(client: ReplicationClient, file: ReplicatedFile): Promise<number[]> {
  const { items } = await client.range(prefixOf(file), { keysOnly: true })
  return items.map(({ key }) => Number(key.slice(prefixOf(file).length))).filter(Number.isInteger)
}

const cipherKey = ({ secret }: ReplicatedFile, key: string): Buffer =>
  Buffer.from(hkdfSync('sha256', secret.secret, '', key, 32))

/** Publishes the file if it is the newest. @returns the newest file's text, if this one is behind */
export async function replicate(
  client: ReplicationClient,
  file: ReplicatedFile,
  published: readonly number[],
): Promise<string | undefined> {
  const newest = Math.max(0, ...published)
  const key = prefixOf(file) + Math.max(newest, file.revision)
  if (newest > file.revision) {
    const stored = await client.get(key)
    return stored && decrypt(cipherKey(file, key), Buffer.from(stored.value, 'base64'))
  }
  const text = newest < file.revision ? await file.read() : undefined
  if (text === undefined || Buffer.byteLength(text) > largestBytes) return undefined
  await client.put(key, encrypt(cipherKey(file, key), text).toString('base64'))
  for (const older of published) await client.delete(prefixOf(file) + older)
  return undefined
}

function encrypt(key: Buffer, text: string): Buffer {
  const nonce = randomBytes(nonceBytes)
  const cipher = createCipheriv('aes-256-gcm', key, nonce)
  return Buffer.concat([nonce, cipher.update(text), cipher.final(), cipher.getAuthTag()])
}

function decrypt(key: Buffer, sealed: Buffer): string {
  const cipher = createDecipheriv('aes-256-gcm', key, sealed.subarray(0, nonceBytes), {
    authTagLength: tagBytes,
  })
  cipher.setAuthTag(sealed.subarray(-tagBytes))
  return Buffer.concat([cipher.update(sealed.subarray(nonceBytes, -tagBytes)), cipher.final()]).toString()
}
