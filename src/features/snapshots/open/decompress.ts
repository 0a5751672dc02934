import { createReadStream, createWriteStream } from 'node:fs'
import { rm } from 'node:fs/promises'
import { buffer } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { archiveFormat, type Chunks, decompressed, entriesOfZip } from '../../../base/archive.ts'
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
async function* contentOf(file: string, format: string): Chunks {
  if (format !== 'zip') return yield* await decompressed(createReadStream(file), format)
  for await (const { chunks } of entriesOfZip(file)) if (chunks) return yield* chunks
  throw new Error('it has no file')
}

/**
 * Provides the file itself, or a temporary copy if it is compressed with zip, gzip, xz or zstd.
 * @throws HoldfastError `snapshot-unusable`
 */
export async function withDecompressed(
  file: string,
  copy: string,
  use: (file: string) => Promise<void>,
  stop: AbortSignal,
): Promise<void> {
  const format = archiveFormat(await checkedStart(file, file))
  if (!format) return use(file)
  try {
    await pipeline(contentOf(file, format), createWriteStream(copy, { mode: 0o600 }), { signal: stop }).catch(
      (error: unknown) => {
        if (stop.aborted) throw interrupted('Nothing was changed.')
        const remedy = `Check that the file is complete, and that there is disk space for ${copy}.`
        throw unusable(file, `cannot be decompressed: ${messageOf(error)}`, remedy)
      },
    )
    await checkedStart(copy, file)
    await use(copy)
  } finally {
    await rm(copy, { force: true })
  }
}
