import { createReadStream } from 'node:fs'
import { stat } from 'node:fs/promises'
import { pipeline, Readable } from 'node:stream'
import { crc32, createGunzip, createZstdDecompress } from 'node:zlib'
import type { Entry, ZipFile } from 'yauzl'
import { InvalidInputError } from '../../../base/errors.ts'

/** Reads archives as a stream. Nothing is written, so the paths and links in an archive cannot lead anywhere. */

export type Chunks = AsyncIterable<Uint8Array>

const maxUnpackedBytes = 8e9
/** The magic number of a tar archive ends here. */
const headBytes = 262

/** The first bytes, and all the chunks again. A pipe can be read only once. */
async function peek(chunks: Chunks): Promise<{ head: Buffer; all: Chunks }> {
  const iterator = chunks[Symbol.asyncIterator]()
  let head = Buffer.alloc(0)
  while (head.length < headBytes) {
    const { done, value } = await iterator.next()
    if (done) break
    head = Buffer.concat([head, value])
  }
  async function* all(): Chunks {
    if (head.length > 0) yield head
    yield* { [Symbol.asyncIterator]: () => iterator }
  }
  return { head, all: all() }
}

const magicNumbers = {
  gzip: /^1f8b/,
  // pzstd begins with a skippable frame.
  zstd: /^(28b52ffd|5.2a4d18)/,
  xz: /^fd377a58/,
  zip: /^504b0304/,
  bzip2: /^425a68/,
}

/** The format of an archive or a compressed file, by its first bytes. Pure. */
export function archiveFormat(head: Buffer): string | undefined {
  if (head.toString('latin1', 257, headBytes) === 'ustar') return 'tar'
  return Object.entries(magicNumbers).find(([, magic]) => magic.test(head.toString('hex', 0, 4)))?.[0]
}

function checkSize(unpackedBytes: number, file: string): void {
  if (unpackedBytes > maxUnpackedBytes)
    throw new InvalidInputError(
      `${file} is too large: it unpacks to more than ${maxUnpackedBytes / 1e9} GB`,
      [],
      'Unpack only its JSON and YAML files, and pass that directory to --from.',
    )
}

async function* limited(chunks: Chunks, file: string): Chunks {
  let bytes = 0
  for await (const chunk of chunks) {
    bytes += chunk.length
    checkSize(bytes, file)
    yield chunk
  }
}

/** Node's decoder may end after any frame, without an error. */
async function* fromZstd(chunks: Chunks): Chunks {
  const decoder = createZstdDecompress()
  let packedBytes = 0
  async function* counted(): Chunks {
    for await (const chunk of chunks) {
      packedBytes += chunk.length
      yield chunk
    }
  }
  yield* pipeline(counted(), decoder, () => {})
  if (decoder.bytesWritten < packedBytes) throw new Error('it has several zstd frames. Unpack it first')
}

async function decompressed(chunks: Chunks, format: string | undefined, file: string): Promise<Chunks> {
  // The reader gets any error from the last stream.
  if (format === 'gzip') return pipeline(chunks, createGunzip(), () => {})
  if (format === 'zstd') return fromZstd(chunks)
  if (format === 'xz') {
    const { XzReadableStream } = (await import('xz-decompress')).default
    return new XzReadableStream(Readable.toWeb(Readable.from(chunks)))
  }
  if (format === 'bzip2')
    throw new InvalidInputError(`${file} is a bzip2 archive`, [], 'Unpack it, and pass the result to --from.')
  return chunks
}

interface ArchivedFile {
  path?: string
  chunks: Chunks
}

/** yauzl checks an entry's size, but not its checksum. */
async function* entryChunks(zip: ZipFile, entry: Entry): Chunks {
  let checksum = 0
  for await (const chunk of await zip.openReadStreamPromise(entry)) {
    checksum = crc32(chunk, checksum)
    yield chunk
  }
  if (checksum !== entry.crc32) throw new Error('it is damaged')
}

async function* filesInZip(file: string): AsyncIterable<ArchivedFile> {
  // Its index is at its end.
  if (!(await stat(file)).isFile())
    throw new InvalidInputError(
      'A zip archive cannot be read from a pipe',
      [],
      'Save it to a file, and pass that to --from.',
    )
  // Decoding would refuse a name with `..`, which is harmless here.
  const zip = await (await import('yauzl')).default.openPromise(file, { decodeStrings: false })
  let bytes = 0
  for await (const entry of zip.eachEntry()) {
    bytes += entry.uncompressedSize
    checkSize(bytes, file)
    const path = entry.fileName.toString().replaceAll('\\', '/')
    if (!path.endsWith('/')) yield { path, chunks: entryChunks(zip, entry) }
  }
}

/**
 * The files of a zip or tar archive, or else the file itself, without a path. The last two may be compressed.
 * @throws InvalidInputError
 */
export async function* filesIn(file: string): AsyncIterable<ArchivedFile> {
  const stream = createReadStream(file)
  const packed = await peek(stream)
  const format = archiveFormat(packed.head)
  if (format === 'zip') {
    stream.destroy()
    return yield* filesInZip(file)
  }
  const { head, all } = await peek(limited(await decompressed(packed.all, format, file), file))
  if (archiveFormat(head) !== 'tar') return yield { chunks: all }
  const { entries } = await import('tar/core')
  for await (const entry of entries(all, { strict: true }))
    if (entry.type === 'File') yield { path: entry.path, chunks: entry.body }
}
