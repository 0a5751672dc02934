import { createHash } from 'node:crypto'
import { type FileHandle, open, rm } from 'node:fs/promises'
import { constants, createZstdCompress, createZstdDecompress } from 'node:zlib'
import { through } from '../../base/through.ts'
import { decrypt, encrypt } from './age.ts'
import type { Backup } from './backup.ts'

/* A stored snapshot is compressed with zstd, and then encrypted with age. Only a small part is in memory at a time. */

type Parts = AsyncIterable<Buffer>

const chunkSize = 256 * 1024

/**
 * Any one of the keys can decrypt the file.
 * @returns the SHA-256 of what it read and of what it wrote
 */
export async function packSnapshot(
  publicPems: readonly string[],
  snapshot: Parts,
  file: string,
): Promise<Record<'plain' | 'stored', string>> {
  const [read, written] = [createHash('sha256'), createHash('sha256')]
  // A master takes a backup every few minutes, so CPU time matters more than the last few percent.
  const params = { [constants.ZSTD_c_compressionLevel]: 1, [constants.ZSTD_c_checksumFlag]: 1 }
  const compressed = through(createZstdCompress({ chunkSize, params }), snapshot, (part) => read.update(part))
  await withNewFile(file, async (stored) => {
    for await (const part of encrypt(publicPems, compressed)) {
      const writing = stored.writeFile(part)
      written.update(part)
      await writing
    }
    await stored.sync()
  })
  return { plain: read.digest('hex'), stored: written.digest('hex') }
}

/** @throws if the key is wrong or the file was changed. */
export async function unpackSnapshot(
  privatePem: string,
  { encrypted, sizeBytes }: Pick<Backup, 'encrypted' | 'sizeBytes'>,
  from: string,
  to: string,
): Promise<void> {
  const decrypted = decrypt(privatePem, from)
  const parts = encrypted?.compression ? through(createZstdDecompress({ chunkSize }), decrypted) : decrypted
  await withNewFile(to, async (plain) => {
    let bytes = 0
    for await (const part of parts) {
      bytes += part.length
      // The check for disk space relied on the recorded size.
      if (bytes > sizeBytes) break
      await plain.writeFile(part)
    }
    // Node's decoder accepts a truncated frame.
    if (bytes !== sizeBytes) throw new Error(`the snapshot does not have its recorded ${sizeBytes} bytes`)
  })
}

async function withNewFile(path: string, action: (file: FileHandle) => Promise<void>): Promise<void> {
  // After a crash, the file may be a link to a stored backup.
  await rm(path, { force: true })
  const file = await open(path, 'wx', 0o600)
  await action(file).finally(() => file.close())
}
