import { createCipheriv, createDecipheriv, hkdfSync } from 'node:crypto'
import type { FileHandle } from 'node:fs/promises'

/*
 * The part of an age file that follows its header (https://c2sp.org/age, "Payload"). The package age-encryption has
 * its cipher in JavaScript, which takes 17 s per GB. This uses Node's.
 */

export const payloadNonceBytes = 16
const chunkBytes = 64 * 1024
const tagBytes = 16
const chunksPerRead = 16
const cipher = 'chacha20-poly1305'

export const payloadKey = (fileKey: Uint8Array, nonce: Uint8Array): Uint8Array =>
  new Uint8Array(hkdfSync('sha256', fileKey, nonce, 'payload', 32))

export function encryptPayload(key: Uint8Array, from: FileHandle, to: FileHandle): Promise<void> {
  return mapChunks(from, 0, chunkBytes, to, (chunk, nonce) => {
    const sealing = createCipheriv(cipher, key, nonce, { authTagLength: tagBytes })
    return [sealing.update(chunk), sealing.final(), sealing.getAuthTag()]
  })
}

/** @throws if a chunk was changed or the end is missing. */
export function decryptPayload(
  key: Uint8Array,
  from: FileHandle,
  start: number,
  to: FileHandle,
): Promise<void> {
  return mapChunks(from, start, chunkBytes + tagBytes, to, (chunk, nonce) => {
    const opening = createDecipheriv(cipher, key, nonce, { authTagLength: tagBytes })
    opening.setAuthTag(chunk.subarray(-tagBytes))
    return [opening.update(chunk.subarray(0, -tagBytes)), opening.final()]
  })
}

/** A chunk's nonce is its number, followed by a byte that marks the last chunk. Empty content has one chunk. */
async function mapChunks(
  from: FileHandle,
  start: number,
  size: number,
  to: FileHandle,
  map: (chunk: Buffer, nonce: Buffer) => Buffer[],
): Promise<void> {
  const count = Math.max(1, Math.ceil(((await from.stat()).size - start) / size))
  const buffer = Buffer.alloc(size * chunksPerRead)
  const output = Buffer.alloc((chunkBytes + tagBytes) * chunksPerRead)
  const nonce = Buffer.alloc(12)
  for (let first = 0; first < count; first += chunksPerRead) {
    const { bytesRead } = await from.read(buffer, 0, buffer.length, start + first * size)
    let length = 0
    for (let index = first; index < Math.min(count, first + chunksPerRead); index++) {
      const offset = (index - first) * size
      const isLast = index === count - 1
      if (!isLast && bytesRead < offset + size) throw new Error('the file became shorter while it was read')
      nonce.writeUIntBE(index, 5, 6)
      nonce[11] = Number(isLast)
      for (const part of map(buffer.subarray(offset, Math.min(bytesRead, offset + size)), nonce))
        length += part.copy(output, length)
    }
    await to.writeFile(output.subarray(0, length))
  }
}
