import { createPrivateKey, createPublicKey, generateKeyPairSync, hkdfSync } from 'node:crypto'
import { createReadStream, createWriteStream } from 'node:fs'
import { rm } from 'node:fs/promises'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import type { Decrypter, Encrypter } from 'age-encryption'

/*
 * Encryption with age (https://age-encryption.org/v1). Its keys are X25519 keys. Holdfast passes them around in PEM,
 * as earlier releases stored them, and gives them age's notation where users see them.
 */

/** What comes before the 32 bytes of an X25519 key in PKCS#8; see RFC 8410. */
const pkcs8Start = Buffer.from('302e020100300506032b656e04220420', 'hex')
const identityPrefix = 'age-secret-key-'

export const createSealingKey = (): string =>
  generateKeyPairSync('x25519').privateKey.export({ type: 'pkcs8', format: 'pem' }).toString()

/** @throws if it is no private key. */
export const publicHalfOf = (privatePem: string): string =>
  createPublicKey(privatePem).export({ type: 'spki', format: 'pem' }).toString()

const privateKeyFrom = (bytes: Uint8Array): string =>
  createPrivateKey({ key: Buffer.concat([pkcs8Start, bytes]), type: 'pkcs8', format: 'der' })
    .export({ type: 'pkcs8', format: 'pem' })
    .toString()

/** The private key that belongs to a key for Secrets. With it, a cluster opens its own snapshots. */
export const derivedKey = (secret: string): string =>
  privateKeyFrom(
    new Uint8Array(hkdfSync('sha256', Buffer.from(secret, 'base64'), '', 'holdfast backups', 32)),
  )

async function inBech32(prefix: string, base64url = ''): Promise<string> {
  const { bech32 } = await import('@scure/base')
  return bech32.encodeFromBytes(prefix, Buffer.from(base64url, 'base64url'))
}

const recipientOf = (pem: string): Promise<string> =>
  inBech32('age', createPublicKey(pem).export({ format: 'jwk' }).x)

const identityOf = async (privatePem: string): Promise<string> =>
  (await inBech32(identityPrefix, createPrivateKey(privatePem).export({ format: 'jwk' }).d)).toUpperCase()

/** What `age --identity` reads. */
export const writeKeyFile = async (privatePem: string): Promise<string> =>
  `# public key: ${await recipientOf(privatePem)}\n${await identityOf(privatePem)}\n`

/** The private key in a file of age or in PEM; undefined if it has none. */
export async function parseKeyFile(text: string): Promise<string | undefined> {
  const { bech32 } = await import('@scure/base')
  // PowerShell saves a command's output in UTF-16.
  const plain = text.replaceAll('\0', '')
  const [identity] = /AGE-SECRET-KEY-1[0-9A-Z]+/i.exec(plain) ?? []
  try {
    if (identity) return privateKeyFrom(bech32.decodeToBytes(identity).bytes)
    const key = createPrivateKey(plain.slice(plain.indexOf('-----BEGIN')))
    return key.asymmetricKeyType === 'x25519'
      ? key.export({ type: 'pkcs8', format: 'pem' }).toString()
      : undefined
  } catch {
    return undefined
  }
}

async function encrypterTo(publicPems: readonly string[]): Promise<Encrypter> {
  const encrypter = new (await import('age-encryption')).Encrypter()
  for (const pem of publicPems) encrypter.addRecipient(await recipientOf(pem))
  return encrypter
}

async function decrypterWith(privatePem: string): Promise<Decrypter> {
  const decrypter = new (await import('age-encryption')).Decrypter()
  decrypter.addIdentity(await identityOf(privatePem))
  return decrypter
}

/** In age's armor, so the result is text too. */
export async function encryptText(publicPem: string, text: string): Promise<string> {
  const { armor } = await import('age-encryption')
  return armor.encode(await (await encrypterTo([publicPem])).encrypt(text))
}

export async function decryptText(
  privatePem: string,
  armored: string,
): Promise<{ text: string } | 'wrong-key' | 'damaged'> {
  const { armor } = await import('age-encryption')
  const decrypter = await decrypterWith(privatePem)
  try {
    return { text: await decrypter.decrypt(armor.decode(armored), 'text') }
  } catch (error) {
    return error instanceof Error && error.message.startsWith('no identity matched') ? 'wrong-key' : 'damaged'
  }
}

/** Any one of the keys opens it. Only a small part is in memory at a time. */
export async function encryptFile(publicPems: readonly string[], from: string, to: string): Promise<void> {
  await save(await (await encrypterTo(publicPems)).encrypt(streamOf(from)), to)
}

/** @throws if the key is wrong or the file was changed. */
export async function decryptFile(privatePem: string, from: string, to: string): Promise<void> {
  await save(await (await decrypterWith(privatePem)).decrypt(streamOf(from)), to)
}

/** `Readable.toWeb` would count its buffer in chunks instead of bytes, and read far ahead. */
const streamOf = (file: string): ReadableStream<Uint8Array> => ReadableStream.from(createReadStream(file))

async function save(stream: ReadableStream<Uint8Array>, file: string): Promise<void> {
  // After a kill, the file may be a link to a stored backup.
  await rm(file, { force: true })
  await pipeline(Readable.from(stream), createWriteStream(file, { mode: 0o600, flush: true }))
}
