import { createReadStream, createWriteStream } from 'node:fs'
import { rm } from 'node:fs/promises'
import { PassThrough, type Transform } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import zlib from 'node:zlib'
import { HoldfastError, interrupted, messageOf } from '../../../base/errors.ts'

/** Files that users may take for a snapshot, by their first bytes. */
const otherFiles: [start: RegExp, what: string, remedy: string][] = [
  [
    /^(age-encryption\.org\/|-----BEGIN AGE ENCRYPTED)/,
    'is encrypted with age',
    'Decrypt it with `age --decrypt --identity KEY --output FILE`. For a Holdfast backup, specify its ID instead.',
  ],
  [
    /^SQLite format 3/,
    'is an SQLite database, not an etcd snapshot',
    'Holdfast reads only etcd snapshots. k3s uses SQLite unless it was started with --cluster-init.',
  ],
  [/^.{257}ustar/s, 'is a tar archive', 'Extract the etcd snapshot from it.'],
]

/** Offsets in a zip entry's local header; see PKWARE's APPNOTE, 4.3.7. */
const zip = { flags: 6, method: 8, size: 18, nameLength: 26, extraLength: 28, bytes: 30 } as const
const [stored, deflated] = [0, 8]

const unusable = (title: string, what: string, remedy: string): HoldfastError =>
  new HoldfastError('snapshot-unusable', `${title} ${what}`, { remedy })

async function checkedStart(file: string, title: string): Promise<Buffer> {
  const start = await buffer(createReadStream(file, { end: 511 })).catch((error: unknown) => {
    throw unusable(title, `cannot be read: ${messageOf(error)}`, 'Specify a snapshot file that you can read.')
  })
  for (const [form, what, remedy] of otherFiles)
    if (form.test(start.toString('latin1'))) throw unusable(title, what, remedy)
  return start
}

/** k3s and RKE2 write a zip file with one entry. etcdutl verifies the snapshot's own checksum. */
function compressionOf(
  head: Buffer,
  title: string,
): { decoder: Transform; start?: number; end?: number } | undefined {
  const magic = head.toString('hex', 0, 4)
  if (magic.startsWith('1f8b')) return { decoder: zlib.createGunzip() }
  if (magic === '28b52ffd') return { decoder: zlib.createZstdDecompress() }
  if (magic !== '504b0304' || head.length < zip.bytes) return undefined
  const start = zip.bytes + head.readUInt16LE(zip.nameLength) + head.readUInt16LE(zip.extraLength)
  const [method, size] = [head.readUInt16LE(zip.method), head.readUInt32LE(zip.size)]
  const isEncrypted = head.readUInt16LE(zip.flags) & 1
  if (!isEncrypted && method === deflated) return { decoder: zlib.createInflateRaw(), start }
  if (!isEncrypted && method === stored && size > 0)
    return { decoder: new PassThrough(), start, end: start + size - 1 }
  throw unusable(title, 'is a zip archive that Holdfast cannot read', 'Extract the etcd snapshot from it.')
}

/**
 * Provides the file itself, or a temporary copy if it is compressed with zip, gzip or zstd.
 * @throws HoldfastError `snapshot-unusable`
 */
export async function withDecompressed(
  file: string,
  copy: string,
  use: (file: string) => Promise<void>,
  stop: AbortSignal,
): Promise<void> {
  const compression = compressionOf(await checkedStart(file, file), file)
  if (!compression) return use(file)
  const { decoder, ...range } = compression
  // The decoder may finish before the end of the file, which `pipeline` would wait for.
  const input = createReadStream(file, range).on('error', (error) => decoder.destroy(error))
  try {
    await pipeline(input.pipe(decoder), createWriteStream(copy, { mode: 0o600 }), { signal: stop }).catch(
      (error: unknown) => {
        if (stop.aborted) throw interrupted('Nothing was changed.')
        const remedy = `Check that the file is complete, and that there is disk space for ${copy}.`
        throw unusable(file, `cannot be decompressed: ${messageOf(error)}`, remedy)
      },
    )
    await checkedStart(copy, file)
    await use(copy)
  } finally {
    input.destroy()
    await rm(copy, { force: true })
  }
}
