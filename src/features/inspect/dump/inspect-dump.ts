import { createReadStream } from 'node:fs'
import { readdir, stat } from 'node:fs/promises'
import { basename, join, parse, relative } from 'node:path'
import { setFlagsFromString } from 'node:v8'
import { InvalidInputError, isErrno, messageOf } from '../../../base/errors.ts'
import { wideEncodingOf } from '../../../spec/input.ts'
import { gatherWithApplications } from '../applications/read.ts'
import { hostOf } from '../facts.ts'
import { type Inspection, inspectionOf, type ReportOptions } from '../report.ts'
import { archiveFormat, type Chunks, filesIn } from './archive.ts'
import { type Dump, dumpCommand, emptyDump, fileHandler } from './contents.ts'
import { documentReader } from './documents.ts'
import { dumpSource } from './source.ts'

type DumpOptions = Omit<ReportOptions, 'cluster' | 'nowMs'> &
  Parameters<typeof gatherWithApplications>[1] & { isComplete: boolean }

/**
 * Inspects a cluster as it was when it was dumped. Uses neither the network nor a kubeconfig.
 * @throws InvalidInputError
 */
export async function inspectDump(path: string, options: DumpOptions): Promise<Inspection> {
  const dump = await readDump(path)
  try {
    const source = dumpSource(dump, options.isComplete)
    const facts = await gatherWithApplications(source, options)
    return inspectionOf(
      { ...facts, gaps: [...source.gaps(), ...facts.gaps], dumpCommand },
      {
        ...options,
        cluster: parse(path).name.replace(/\.tar$/, ''),
        nowMs: dump.atMs,
        assumed: options.assumed.map((host) => hostOf(host) || host),
      },
    )
  } catch (error) {
    // No apiserver has validated these objects, so any field may have the wrong type.
    if (!(error instanceof TypeError)) throw error
    throw new InvalidInputError(
      `${path} has an object that is not valid (${error.message})`,
      [],
      `To make a new dump, run \`${dumpCommand}\`.`,
    )
  }
}

const isWanted = (path: string): boolean => /^[^.].*\.(json|ya?ml)$/i.test(basename(path))

/**
 * Reads the Kubernetes objects in a file, or in all JSON and YAML files of a directory or archive, whichever tool wrote them.
 * @throws InvalidInputError if it cannot be read, is too large, or has no Nodes
 */
async function readDump(path: string): Promise<Dump> {
  // Parsing makes so much garbage that V8 would grow its young generation to 128 MB.
  setFlagsFromString('--semi-space-growth-factor=1')
  const dump = emptyDump()
  const found = await stat(path).catch((error: unknown) => {
    const reason = isErrno(error, 'ENOENT') ? 'does not exist' : `cannot be read: ${messageOf(error)}`
    throw new InvalidInputError(`${path} ${reason}`, [], 'Specify a file or directory with --from.')
  })
  /** What cannot be read makes the dump partial, and the rest is still read. */
  const attempt = (name: string, reading: Promise<void>): Promise<void> =>
    reading.catch((error: unknown) => {
      if (error instanceof InvalidInputError) throw error
      dump.damage.set(name, messageOf(error))
    })
  async function readDirectory(at: string): Promise<void> {
    // Symbolic links are not followed, because they may lead out of the dump.
    for (const entry of await readdir(at, { withFileTypes: true })) {
      const inner = join(at, entry.name)
      const name = relative(path, inner)
      if (entry.isDirectory()) await attempt(name, readDirectory(inner))
      else if (entry.isFile() && isWanted(name))
        await attempt(name, readFile(dump, createReadStream(inner), name, false))
    }
  }
  async function readArchive(): Promise<void> {
    for await (const { path: name, chunks } of filesIn(path))
      if (!name) await readFile(dump, chunks, basename(path), true)
      else if (isWanted(name)) await attempt(name, readFile(dump, chunks, name, false))
  }
  await attempt(basename(path), found.isDirectory() ? readDirectory(path) : readArchive())
  if (dump.resources.get('nodes')?.objects.size) return { ...dump, atMs: dump.atMs || found.mtimeMs }
  const [damage] = dump.damage
  throw new InvalidInputError(
    damage
      ? `Cannot read the Nodes in ${path}. ${damage.join(': ')}`
      : `${path} has no Kubernetes Nodes in JSON or YAML`,
    [],
    `To make a complete dump, run \`${dumpCommand}\`.`,
  )
}

async function readFile(dump: Dump, chunks: Chunks, name: string, isOnlyFile: boolean): Promise<void> {
  // A bundle also has files that are not from the API. Errors in those do not matter.
  let isRelevant = isOnlyFile
  const reader = documentReader(
    fileHandler(dump, name, (reason) => {
      if (isRelevant && !dump.damage.has(name)) dump.damage.set(name, reason)
    }),
  )
  let decoder: InstanceType<typeof TextDecoder> | undefined
  for await (const chunk of chunks) {
    const bytes = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length)
    if (!decoder) {
      if (archiveFormat(bytes)) throw new Error('it is an archive')
      const encoding = wideEncodingOf(bytes)
      if (encoding === 'utf-32') throw new Error('it is not UTF-8 or UTF-16 text')
      decoder = new TextDecoder(encoding)
    }
    // Windows PowerShell writes UTF-16, and other shells append UTF-8, which would pass for prose.
    if (decoder.encoding !== 'utf-8' && bytes.includes('metadata'))
      dump.damage.set(name, 'it mixes UTF-16 and UTF-8')
    const text = decoder.decode(bytes, { stream: true })
    isRelevant ||= /^\W*(apiVersion|kind|metadata|items)"?:/.test(text.slice(0, 200))
    reader.push(text)
  }
  reader.end()
}
