import { pipeline, Readable } from 'node:stream'
import { createGunzip, createZstdDecompress } from 'node:zlib'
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

async function* limited(chunks: Chunks, file: string): Chunks {
  let bytes = 0
  for await (const chunk of chunks) {
    bytes += chunk.length
    if (bytes > maxUnpackedBytes)
      throw new InvalidInputError(
        `${file} is too large: it unpacks to more than ${maxUnpackedBytes / 1e9} GB`,
        [],
        'Unpack only its JSON and YAML files, and pass that directory to --from.',
      )
    yield chunk
  }
}

async function decompressed(chunks: Chunks, file: string): Promise<Chunks> {
  const { head, all } = await peek(chunks)
  const magic = head.toString('hex', 0, 4)
  // The reader gets any error from the last stream.
  if (magic.startsWith('1f8b')) return pipeline(all, createGunzip(), () => {})
  if (magic === '28b52ffd') return pipeline(all, createZstdDecompress(), () => {})
  if (magic === 'fd377a58') {
    const { XzReadableStream } = (await import('xz-decompress')).default
    return new XzReadableStream(Readable.toWeb(Readable.from(all)))
  }
  if (/^(504b0304|425a68)/.test(magic))
    throw new InvalidInputError(
      `${file} is a zip or bzip2 archive`,
      [],
      'Unpack it, and pass the result to --from.',
    )
  return all
}

/**
 * The regular files of a tar archive, or else the file itself, without a path. Either may be compressed.
 * @throws InvalidInputError
 */
export async function* filesIn(
  chunks: Chunks,
  file: string,
): AsyncIterable<{ path?: string; chunks: Chunks }> {
  const { head, all } = await peek(limited(await decompressed(chunks, file), file))
  if (head.toString('latin1', 257, headBytes) !== 'ustar') return yield { chunks: all }
  const { entries } = await import('tar/core')
  for await (const entry of entries(all, { strict: true }))
    if (entry.type === 'File') yield { path: entry.path, chunks: entry.body }
}
