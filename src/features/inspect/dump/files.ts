import { createReadStream } from 'node:fs'
import { readdir, realpath, stat } from 'node:fs/promises'
import { basename, join, posix, relative } from 'node:path'
import {
  type ArchiveEntry,
  archiveFormat,
  type Chunks,
  decompressed,
  entriesOfTar,
  entriesOfZip,
  peek,
} from '../../../base/archive.ts'
import { InvalidInputError, isErrno, messageOf } from '../../../base/errors.ts'

/** Receives every file of a dump, by its path in the dump. */
export interface FileVisitor {
  /** Whether to open it at all. */
  wants(name: string): boolean
  read(name: string, chunks: Chunks): Promise<void>
  /** A file, link, directory or archive cannot be read, or not to its end. */
  fail(name: string, reason: string): void
}

const maxUnpackedBytes = 8e9
/** Each compression counts as a level too. */
const maxDepth = 8
const maxLinkHops = 40
const leadsOutside = 'it is a link to something outside the dump'
const isSpecial = 'it is not a regular file'

/**
 * Visits a file or all files of a directory, and unpacks archives and compressed files, whatever their names are.
 * Nothing is written. Links are not followed: a target inside the dump is visited anyway, and others are not its part.
 * @throws InvalidInputError if it unpacks to too much
 */
export async function visitFiles(path: string, visitor: FileVisitor): Promise<void> {
  let unpackedBytes = 0
  async function* counted(chunks: Chunks): Chunks {
    for await (const chunk of chunks) {
      unpackedBytes += chunk.length
      if (unpackedBytes > maxUnpackedBytes)
        throw new InvalidInputError(
          `${path} is too large: it unpacks to more than ${maxUnpackedBytes / 1e9} GB`,
          [],
          'Unpack only its JSON and YAML files, and pass that directory to --from.',
        )
      yield chunk
    }
  }
  async function attempt(name: string, visit: () => Promise<void>): Promise<void> {
    try {
      if (!name || visitor.wants(name)) await visit()
    } catch (error) {
      if (error instanceof InvalidInputError) throw error
      visitor.fail(name || basename(path), messageOf(error))
    }
  }
  /** @param file where the same bytes are on disk */
  async function visitFile(name: string, chunks: Chunks, depth: number, file?: string): Promise<void> {
    if (depth > maxDepth) throw new Error('its archives are nested too deeply')
    const { head, all, close } = await peek(chunks)
    try {
      const format = archiveFormat(head)
      if (!format) await visitor.read(name || basename(path), all)
      else if (format === 'tar') await visitArchive(name, entriesOfTar(all), depth)
      else if (format === 'zip') await visitArchive(name, entriesOfZip(file ?? all), depth)
      else await visitFile(name, counted(await decompressed(all, format)), depth + 1)
    } finally {
      await close()
    }
  }
  async function visitArchive(name: string, entries: AsyncIterable<ArchiveEntry>, depth: number) {
    const targets = new Map<string, string | undefined>()
    for await (const { path: inner, chunks, target, isCompressed } of entries) {
      targets.set(posix.join(inner), target)
      if (target !== undefined) continue
      const full = posix.join(name, inner)
      await attempt(full, async () => {
        if (!chunks) throw new Error(isSpecial)
        await visitFile(full, isCompressed ? counted(chunks) : chunks, depth + 1)
      })
    }
    for (const link of brokenLinks(targets))
      await attempt(posix.join(name, link), () => Promise.reject(new Error(leadsOutside)))
  }
  async function visitDirectory(root: string, name: string): Promise<void> {
    const entries = await readdir(join(root, name), { withFileTypes: true })
    for (const entry of entries) {
      const inner = join(name, entry.name)
      const file = join(root, inner)
      await attempt(inner, async () => {
        if (entry.isDirectory()) return visitDirectory(root, inner)
        if (entry.isFile()) return visitFile(inner, createReadStream(file), 0, file)
        if (!entry.isSymbolicLink()) throw new Error(isSpecial)
        const target = await realpath(file).catch(() => Promise.reject(new Error('it is a broken link')))
        if (/^\.\.(\/|$)/.test(relative(root, target))) throw new Error(leadsOutside)
      })
    }
  }

  const found = await stat(path).catch((error: unknown) => {
    const reason = isErrno(error, 'ENOENT') ? 'does not exist' : `cannot be read: ${messageOf(error)}`
    throw new InvalidInputError(`${path} ${reason}`, [], 'Specify a file or directory with --from.')
  })
  await attempt('', async () =>
    found.isDirectory()
      ? visitDirectory(await realpath(path), '')
      : visitFile('', createReadStream(path), 0, found.isFile() ? path : undefined),
  )
}

/** The links of an archive that lead to none of its files and directories. @param targets undefined for a file */
function brokenLinks(targets: ReadonlyMap<string, string | undefined>): string[] {
  const directories = new Set<string>()
  for (const path of targets.keys())
    for (let at = posix.dirname(path); !directories.has(at); at = posix.dirname(at)) directories.add(at)
  function arrives(path: string, hops: number): boolean {
    const target = targets.get(path)
    if (target === undefined) return targets.has(path) || directories.has(path)
    return hops < maxLinkHops && arrives(posix.join(target).replace(/\/$/, ''), hops + 1)
  }
  return [...targets.keys()].filter((path) => !arrives(path, 0))
}
