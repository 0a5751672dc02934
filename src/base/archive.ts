import { posix } from 'node:path'
import { pipeline, Readable } from 'node:stream'
import { crc32, createGunzip, createZstdDecompress } from 'node:zlib'
import type { Entry, ZipFile } from 'yauzl'

/** Reads archives as a stream. Nothing is written, so the paths and links in an archive cannot lead anywhere. */

export type Chunks = AsyncIterable<Uint8Array>

/** Any entry but a directory. A device or a pipe has neither chunks nor a target. */
export interface ArchiveEntry {
  path: string
  chunks?: Chunks
  /** Of a link, from the archive's root. */
  target?: string
  isCompressed?: boolean
}

const headBytes = 4096
const maxZipBytesInMemory = 200e6

/** The first bytes, and all the chunks again. A pipe can be read only once. */
export async function peek(
  chunks: Chunks,
): Promise<{ head: Buffer; all: Chunks; close(): Promise<unknown> }> {
  const iterator = chunks[Symbol.asyncIterator]()
  let head = Buffer.alloc(0)
  while (head.length < headBytes) {
    const { done, value } = await iterator.next()
    if (done) break
    head = Buffer.concat([head, value])
  }
  async function* again(): AsyncGenerator<Uint8Array> {
    if (head.length > 0) yield head
    for (let next = await iterator.next(); !next.done; next = await iterator.next()) yield next.value
  }
  const all = again()
  // A decoder reads ahead. It must have stopped before an archive moves on to its next entry.
  return { head, all, close: () => all.return(undefined).then(() => iterator.return?.()) }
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
  if (/^ustar[\0 ]/.test(head.toString('latin1', 257, 263)) && head.includes(0)) return 'tar'
  return Object.entries(magicNumbers).find(([, magic]) => magic.test(head.toString('hex', 0, 4)))?.[0]
}

/** Node's decoders may end before their input does, without an error. Node 24.18 ends after one zstd frame. */
async function* decoded(chunks: Chunks, format: string): Chunks {
  const decoder = format === 'gzip' ? createGunzip() : createZstdDecompress()
  let [packedBytes, withoutPadding] = [0, 0]
  async function* counted(): Chunks {
    for await (const chunk of chunks) {
      const last = chunk.findLastIndex(Boolean)
      if (last >= 0) withoutPadding = packedBytes + last + 1
      packedBytes += chunk.length
      yield chunk
    }
  }
  // The reader gets any error from the last stream.
  yield* pipeline(counted(), decoder, () => {})
  if (decoder.bytesWritten >= withoutPadding) return
  throw new Error('it has data after its end. Unpack it first')
}

export async function decompressed(chunks: Chunks, format: string): Promise<Chunks> {
  if (format === 'bzip2') throw new Error('it is a bzip2 archive. Unpack it first')
  if (format !== 'xz') return decoded(chunks, format)
  const { XzReadableStream } = (await import('xz-decompress')).default
  return new XzReadableStream(Readable.toWeb(Readable.from(chunks)))
}

const linkTarget = (link: string, text: string): string =>
  posix.isAbsolute(text) ? text : posix.join(posix.dirname(link), text)

/** yauzl checks an entry's size, but not its checksum. */
async function* entryChunks(zip: ZipFile, entry: Entry): Chunks {
  let checksum = 0
  for await (const chunk of await zip.openReadStreamPromise(entry)) {
    checksum = crc32(chunk, checksum)
    yield chunk
  }
  if (checksum !== entry.crc32) throw new Error('it is damaged')
}

async function inMemory(chunks: Chunks): Promise<Buffer> {
  const parts: Uint8Array[] = []
  let bytes = 0
  for await (const chunk of chunks) {
    bytes += chunk.length
    if (bytes > maxZipBytesInMemory)
      throw new Error('it is too large for memory. Save it as a file of its own')
    parts.push(chunk)
  }
  return Buffer.concat(parts)
}

/** @param source a path, or a stream. The index is at the end, so a stream is read into memory. */
export async function* entriesOfZip(source: string | Chunks): AsyncIterable<ArchiveEntry> {
  const yauzl = (await import('yauzl')).default
  // Decoding would refuse a name with `..`, which is harmless here.
  const options = { decodeStrings: false }
  const zip = await (typeof source === 'string'
    ? yauzl.openPromise(source, options)
    : yauzl.fromBufferPromise(await inMemory(source), options))
  for await (const entry of zip.eachEntry()) {
    const path = entry.fileName.toString().replaceAll('\\', '/')
    const chunks = entryChunks(zip, entry)
    // The upper half of the attributes is the Unix file mode.
    const isLink = entry.externalFileAttributes >>> 28 === 0o12 && entry.uncompressedSize < headBytes
    if (isLink) yield { path, target: linkTarget(path, String(await inMemory(chunks))) }
    else if (!path.endsWith('/')) yield { path, chunks, isCompressed: true }
  }
}

const nullBlock = Buffer.alloc(512)

/** The tar parser drops the rest of the chunk in which an archive ends, so each null block ends a chunk. */
async function* endingAtNullBlocks(chunks: Chunks): AsyncGenerator<Buffer> {
  for await (const chunk of chunks)
    for (let rest = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length); rest.length > 0; ) {
      const at = rest.indexOf(nullBlock)
      const end = at < 0 ? rest.length : at + nullBlock.length
      yield rest.subarray(0, end)
      rest = rest.subarray(end)
    }
}

export async function* entriesOfTar(chunks: Chunks): AsyncIterable<ArchiveEntry> {
  const { entries } = await import('tar/core')
  const pieces = endingAtNullBlocks(chunks)
  const leftOpen = { [Symbol.asyncIterator]: () => ({ next: () => pieces.next() }) }
  for await (const { type, path, linkpath = '', body } of entries(leftOpen, { strict: true })) {
    if (/^(Old|Contiguous)?File$/.test(type)) yield { path, chunks: body }
    else if (type === 'Link') yield { path, target: linkpath }
    else if (type === 'SymbolicLink') yield { path, target: linkTarget(path, linkpath) }
    else if (type !== 'Directory') yield { path }
  }
  for await (const piece of pieces) if (piece.some(Boolean)) throw new Error('it has data after its end')
}
