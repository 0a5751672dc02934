import { createReadStream } from 'node:fs'
import { mkdir, open, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { pipeline } from 'node:stream'
import { createGzip } from 'node:zlib'
import { Header } from 'tar/core'
import { writeOutputFiles } from '../base/system/output-files.ts'

/** One entry of a tar. Its content can be read more than once and is always the same. */
export type TarEntry =
  | { kind: 'directory'; path: string; mode?: number }
  | { kind: 'symlink'; path: string; target: string }
  | { kind: 'file'; path: string; mode?: number; size: number; chunks: () => AsyncIterable<Uint8Array> }

const blockBytes = 512

export const textEntry = (path: string, text: string, mode = 0o644): TarEntry => {
  const content = Buffer.from(text)
  return {
    kind: 'file',
    path,
    mode,
    size: content.length,
    chunks: async function* () {
      yield content
    },
  }
}

/** An entry whose content is read from a file on the host when the tar is written. */
export async function fileEntry(path: string, source: string, mode = 0o644): Promise<TarEntry> {
  const { size } = await stat(source)
  return {
    kind: 'file',
    path,
    mode,
    size,
    chunks: () => createReadStream(source, { highWaterMark: 1 << 20 }),
  }
}

/**
 * Writes a reproducible POSIX ustar archive: timestamps, owners and file system order do not affect it. Paths
 * are limited to 100 bytes of ASCII, and files to 8 GiB.
 */
export async function* writeTar(entries: readonly TarEntry[]): AsyncGenerator<Uint8Array> {
  for (const entry of entries) {
    yield header(entry)
    if (entry.kind !== 'file') continue
    let written = 0
    for await (const chunk of entry.chunks()) {
      written += chunk.length
      yield chunk
    }
    if (written !== entry.size) {
      throw new Error(`${entry.path} changed while being read: got ${written} bytes, expected ${entry.size}`)
    }
    yield Buffer.alloc(padding(written))
  }
  yield Buffer.alloc(2 * blockBytes)
}

/** Writes the archive with gzip. The file appears only once it is complete. */
export async function writeTarball(
  entries: readonly TarEntry[],
  path: string,
  { isPrivate = false } = {},
): Promise<void> {
  await mkdir(dirname(path), { recursive: true })
  const content = gzipped(entries)
  await writeOutputFiles([{ path, content, isPrivate }])
}

/** Nothing is read until the first chunk is requested. An entry's error destroys the gzip stream, which rethrows it. */
async function* gzipped(entries: readonly TarEntry[]): AsyncGenerator<Uint8Array> {
  yield* pipeline(writeTar(entries), createGzip({ level: 1, chunkSize: 1 << 20 }), () => {})
}

/** Prepends entries for the files' parent directories and for the `empty` directories. */
export function withFolders(files: readonly TarEntry[], empty: readonly string[]): TarEntry[] {
  const folders = new Set(empty)
  for (const { path } of files) for (let up = dirname(path); up !== '.'; up = dirname(up)) folders.add(up)
  const entries = [...folders]
    .sort()
    .map((path): TarEntry => ({ kind: 'directory', path, mode: path === 'tmp' ? 0o1777 : 0o755 }))
  return [...entries, ...files]
}

/** Size in bytes of the whole archive. */
export const tarSize = (entries: readonly TarEntry[]): number =>
  entries.reduce(
    (sum, entry) => sum + blockBytes + (entry.kind === 'file' ? entry.size + padding(entry.size) : 0),
    2 * blockBytes,
  )

const padding = (size: number): number => (blockBytes - (size % blockBytes)) % blockBytes

const types = { file: 'File', symlink: 'SymbolicLink', directory: 'Directory' } as const
const modes = { file: 0o644, symlink: 0o777, directory: 0o755 }

function header(entry: TarEntry): Uint8Array {
  const block = Buffer.alloc(blockBytes)
  const isTooLong = new Header({
    type: types[entry.kind],
    path: entry.kind === 'directory' ? entry.path.replace(/\/?$/, '/') : entry.path,
    mode: (entry.kind === 'symlink' ? undefined : entry.mode) ?? modes[entry.kind],
    size: entry.kind === 'file' ? entry.size : 0,
    linkpath: entry.kind === 'symlink' ? entry.target : '',
    uid: 0,
    gid: 0,
    mtime: new Date(0),
  }).encode(block)
  // The library would move the start of a longer path into a field that `unpack` on hosts does not read.
  if (isTooLong || entry.path.length > 100) throw new Error(`${entry.path} does not fit into a tar header`)
  return block
}

/** Where a file's content is in a tar, in bytes. */
export interface TarExtent {
  offset: number
  size: number
}

/** Indexes the regular files of a tar written by `writeTar`. Throws if the file is truncated or not a tar. */
export async function readTarIndex(file: string): Promise<Map<string, TarExtent>> {
  const handle = await open(file)
  try {
    const { size: end } = await handle.stat()
    const places = new Map<string, TarExtent>()
    const block = Buffer.alloc(blockBytes)
    for (let at = 0; ; ) {
      const { bytesRead } = await handle.read(block, 0, blockBytes, at)
      if (bytesRead < blockBytes) throw new Error('it is truncated')
      if (block.every((byte) => byte === 0)) return places
      if (block.toString('latin1', 257, 262) !== 'ustar') throw new Error('it is not a tar file')
      const { cksumValid, type, path = '', size = 0 } = new Header(block)
      if (!cksumValid) throw new Error(`corrupt header at byte ${at}`)
      const offset = at + blockBytes
      if (size < 0 || offset + size > end) throw new Error('it is truncated')
      if (type === 'File') places.set(path, { offset, size })
      at = offset + size + padding(size)
    }
  } finally {
    await handle.close()
  }
}
