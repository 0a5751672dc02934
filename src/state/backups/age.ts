import {
  createCipheriv,
  createDecipheriv,
  createPrivateKey,
  createPublicKey,
  createSecretKey,
  generateKeyPairSync,
  hkdfSync,
  type KeyObject,
} from 'node:crypto'
import { createReadStream } from 'node:fs'
import { buffer } from 'node:stream/consumers'
import { bech32 } from '@scure/base'
import type { Decrypter, Encrypter } from 'age-encryption'
import { partsOf } from '../../base/exec/local.ts'

/*
 * Encryption with age (https://age-encryption.org/v1). Its keys are X25519 keys. Holdfast passes them around in PEM,
 * as earlier releases stored them, and converts them to age's format where users see them.
 */

/** What comes before the 32 bytes of an X25519 key in PKCS#8; see RFC 8410. */
const pkcs8Start = Buffer.from('302e020100300506032b656e04220420', 'hex')
const identityPrefix = 'age-secret-key-'

export const createSealingKey = (): string =>
  generateKeyPairSync('x25519').privateKey.export({ type: 'pkcs8', format: 'pem' }).toString()

/** @throws if it is not a private key. */
export const publicHalfOf = (privatePem: string): string =>
  createPublicKey(privatePem).export({ type: 'spki', format: 'pem' }).toString()

const privateKeyFrom = (bytes: Uint8Array): string =>
  createPrivateKey({ key: Buffer.concat([pkcs8Start, bytes]), type: 'pkcs8', format: 'der' })
    .export({ type: 'pkcs8', format: 'pem' })
    .toString()

/** The private key derived from an encryption key. With it, a cluster decrypts its own snapshots. */
export const derivedKey = (secret: string): string =>
  privateKeyFrom(
    new Uint8Array(hkdfSync('sha256', Buffer.from(secret, 'base64'), '', 'holdfast backups', 32)),
  )

const inBech32 = (prefix: string, base64url = ''): string =>
  bech32.encodeFromBytes(prefix, Buffer.from(base64url, 'base64url'))

export const recipientOf = (pem: string): string =>
  inBech32('age', createPublicKey(pem).export({ format: 'jwk' }).x)

const identityOf = (privatePem: string): string =>
  inBech32(identityPrefix, createPrivateKey(privatePem).export({ format: 'jwk' }).d).toUpperCase()

/** What `age --identity` reads. */
export const writeKeyFile = async (privatePem: string): Promise<string> =>
  `# public key: ${recipientOf(privatePem)}\n${identityOf(privatePem)}\n`

/** The private key in an age identity file or in PEM; undefined if there is none. */
export async function parseKeyFile(bytes: Uint8Array): Promise<string | undefined> {
  // A key is ASCII, so this also reads UTF-16, and files that mix it with UTF-8.
  const text = Buffer.from(bytes).toString('latin1').replaceAll('\0', '')
  const [identity] = /AGE-SECRET-KEY-1[0-9A-Z]+/i.exec(text) ?? []
  try {
    if (identity) return privateKeyFrom(bech32.decodeToBytes(identity).bytes)
    const key = createPrivateKey(text.slice(text.indexOf('-----BEGIN')))
    return key.asymmetricKeyType === 'x25519'
      ? key.export({ type: 'pkcs8', format: 'pem' }).toString()
      : undefined
  } catch {
    return undefined
  }
}

async function encrypterTo(publicPems: readonly string[]): Promise<Encrypter> {
  const encrypter = new (await import('age-encryption')).Encrypter()
  for (const pem of publicPems) encrypter.addRecipient(recipientOf(pem))
  return encrypter
}

async function decrypterWith(privatePem: string): Promise<Decrypter> {
  const decrypter = new (await import('age-encryption')).Decrypter()
  decrypter.addIdentity(identityOf(privatePem))
  return decrypter
}

/** The result is ASCII-armored. */
export async function encryptText(publicPems: readonly string[], text: string): Promise<string> {
  const { armor } = await import('age-encryption')
  return armor.encode(await (await encrypterTo(publicPems)).encrypt(text))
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

/** Any one of the keys can decrypt the result. Each part is valid only until the next. */
export async function* encrypt(
  publicPems: readonly string[],
  plain: AsyncIterable<Buffer>,
): AsyncGenerator<Buffer> {
  const encrypter = await encrypterTo(publicPems)
  const fileKeys: Uint8Array[] = []
  // This recipient adds nothing to the header. It only captures the file key.
  encrypter.addRecipient({
    wrapFileKey(fileKey) {
      fileKeys.push(fileKey)
      return []
    },
  })
  const empty = Buffer.from(await encrypter.encrypt(''))
  const { header, nonce } = splitStart(empty)
  const key = payloadKey(fileKeys[0] as Uint8Array, nonce)
  yield Buffer.concat([header, nonce])
  yield* mapChunks(plain, chunkBytes, (chunk, chunkNonce) => seal(key, chunk, chunkNonce))
}

/** Each part is valid only until the next. @throws if the key is wrong or the file was changed. */
export async function* decrypt(privatePem: string, file: string): AsyncGenerator<Buffer> {
  const decrypter = await decrypterWith(privatePem)
  const { header, nonce } = splitStart(await buffer(createReadStream(file, { end: maxHeaderBytes })))
  const key = payloadKey(await decrypter.decryptHeader(header), nonce)
  const payload = partsOf(file, header.length + nonce.length)
  yield* mapChunks(payload, chunkBytes + tagBytes, (chunk, chunkNonce) => unseal(key, chunk, chunkNonce))
}

/** Enough for several hundred recipients. */
const maxHeaderBytes = 64 * 1024

/** The header's last line starts with three dashes. */
function splitStart(start: Buffer): { header: Buffer; nonce: Buffer } {
  const lastLine = start.indexOf('\n--- ')
  if (lastLine < 0) throw new Error('the file has no age header')
  const end = start.indexOf('\n', lastLine + 1) + 1
  return { header: start.subarray(0, end), nonce: start.subarray(end, end + payloadNonceBytes) }
}

/*
 * The part of an age file that follows its header (https://c2sp.org/age, "Payload"). The package age-encryption has
 * its cipher in JavaScript, which takes 17 s per GB. This uses Node's.
 */

const payloadNonceBytes = 16
const chunkBytes = 64 * 1024
const tagBytes = 16
const chunksPerPart = 16
const cipher = 'chacha20-poly1305'

const payloadKey = (fileKey: Uint8Array, nonce: Uint8Array): KeyObject =>
  createSecretKey(new Uint8Array(hkdfSync('sha256', fileKey, nonce, 'payload', 32)))

function seal(key: KeyObject, chunk: Buffer, nonce: Buffer): Buffer[] {
  const sealing = createCipheriv(cipher, key, nonce, { authTagLength: tagBytes })
  return [sealing.update(chunk), sealing.final(), sealing.getAuthTag()]
}

/** @throws if the chunk was modified or is out of order. */
function unseal(key: KeyObject, chunk: Buffer, nonce: Buffer): Buffer[] {
  const opening = createDecipheriv(cipher, key, nonce, { authTagLength: tagBytes })
  opening.setAuthTag(chunk.subarray(-tagBytes))
  return [opening.update(chunk.subarray(0, -tagBytes)), opening.final()]
}

/** A chunk's nonce is its number, followed by a byte that marks the last chunk. Empty content has one chunk. */
async function* mapChunks(
  parts: AsyncIterable<Buffer>,
  size: number,
  map: (chunk: Buffer, nonce: Buffer) => Buffer[],
): AsyncGenerator<Buffer> {
  const [chunk, nonce] = [Buffer.alloc(size), Buffer.alloc(12)]
  const output = Buffer.alloc((chunkBytes + tagBytes) * chunksPerPart)
  let [count, chunkLength, outputLength] = [0, 0, 0]
  function* finishChunk(isLast: boolean): Generator<Buffer> {
    nonce.writeUIntBE(count++, 5, 6)
    nonce[11] = Number(isLast)
    for (const part of map(chunk.subarray(0, chunkLength), nonce))
      outputLength += part.copy(output, outputLength)
    chunkLength = 0
    if (!isLast && count % chunksPerPart !== 0) return
    yield output.subarray(0, outputLength)
    outputLength = 0
  }
  for await (const part of parts)
    for (let at = 0; at < part.length; ) {
      // Only more data shows that a full chunk is not the last one.
      if (chunkLength === size) yield* finishChunk(false)
      const copied = part.copy(chunk, chunkLength, at)
      at += copied
      chunkLength += copied
    }
  yield* finishChunk(true)
}
