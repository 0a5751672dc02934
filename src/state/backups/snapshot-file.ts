import { createHash } from 'node:crypto'
import { type FileHandle, open, rm } from 'node:fs/promises'
import { constants, createZstdCompress, createZstdDecompress } from 'node:zlib'
import { through } from '../../base/through.ts'
import { decrypt, encrypt } from './age.ts'
import { type Backup, etcdChecksumBytes } from './backup.ts'

/* A stored snapshot is compressed with zstd, and then encrypted with age. Only a small part is in memory at a time. */

type Parts = AsyncIterable<Buffer>

const chunkSize = 256 * 1024

/** The hashes are SHA-256, in hexadecimal. */
export interface SnapshotChecksums {
  sizeBytes: number
  /** Of the whole snapshot. */
  plain: string
  /** etcd's own at the end of the snapshot. Undefined unless it matches the bytes before it. */
  etcd: string | undefined
}

/** Computes both checksums in one pass, by holding back the last bytes. */
function snapshotHash(): { update(part: Buffer): void; digest(): SnapshotChecksums } {
  const hash = createHash('sha256')
  let [end, sizeBytes] = [Buffer.alloc(0), 0]
  return {
    update(part) {
      const last = Buffer.concat([end, part.subarray(-etcdChecksumBytes)])
      hash.update(last.subarray(0, -etcdChecksumBytes))
      hash.update(part.subarray(0, -etcdChecksumBytes))
      end = last.subarray(-etcdChecksumBytes)
      sizeBytes += part.length
    },
    digest() {
      const etcd = hash.copy().digest().equals(end) ? end.toString('hex') : undefined
      return { sizeBytes, etcd, plain: hash.update(end).digest('hex') }
    },
  }
}

/**
 * Any one of the keys can decrypt the file.
 * @returns the checksums of what it read, and the SHA-256 of what it wrote
 */
export async function packSnapshot(
  publicPems: readonly string[],
  snapshot: Parts,
  file: string,
): Promise<SnapshotChecksums & { stored: string }> {
  const [read, written] = [snapshotHash(), createHash('sha256')]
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
  return { ...read.digest(), stored: written.digest('hex') }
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
