import { stat } from 'node:fs/promises'
import { basename, parse } from 'node:path'
import { setFlagsFromString } from 'node:v8'
import { getBOMEncoding, legacyHookDecode } from '@exodus/bytes/encoding-lite.js'
import { type Chunks, peek } from '../../../base/archive.ts'
import { InvalidInputError } from '../../../base/errors.ts'
import { gatherWithApplications } from '../applications/read.ts'
import { hostOf } from '../facts.ts'
import { type Inspection, inspectionOf, type ReportOptions } from '../report.ts'
import { type Dump, dumpCommand, emptyDump, fileHandler } from './contents.ts'
import { checkOverlaps } from './copies.ts'
import { documentReader } from './documents.ts'
import { visitFiles } from './files.ts'
import {
  entryOf,
  isBinary,
  isLog,
  type LedgerEntry,
  mayHaveObjects,
  objectFields,
  type Reading,
  unreadFiles,
} from './ledger.ts'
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

/**
 * Reads the Kubernetes objects in all files of a dump, whichever tool wrote them.
 * @throws InvalidInputError if it cannot be read, is too large, mixes several dumps, or has no Nodes
 */
async function readDump(path: string): Promise<Dump> {
  // Parsing makes so much garbage that V8 would grow its young generation to 128 MB.
  setFlagsFromString('--semi-space-growth-factor=1')
  const dump = emptyDump()
  const ledger: LedgerEntry[] = []
  await visitFiles(path, {
    wants: mayHaveObjects,
    fail: (name, problem) => ledger.push({ name, problem }),
    async read(name, chunks) {
      ledger.push(await readFile(dump, name, chunks, name === basename(path)))
    },
  })
  checkOverlaps(dump.documents, dump.overlaps)
  const damage = unreadFiles(ledger)
  if (dump.resources.get('nodes')?.objects.size)
    return { ...dump, damage, atMs: dump.atMs || (await stat(path)).mtimeMs }
  const [first] = damage
  throw new InvalidInputError(
    `${path} has no Kubernetes Nodes that can be read${first ? `. ${first.join(': ')}` : ''}`,
    [],
    `To make a complete dump, run \`${dumpCommand}\`.`,
  )
}

async function readFile(dump: Dump, name: string, chunks: Chunks, isOnlyFile: boolean): Promise<LedgerEntry> {
  const { head, all } = await peek(chunks)
  const encoding = getBOMEncoding(head) ?? 'utf-8'
  const reading: Reading = {
    name,
    head: legacyHookDecode(head.subarray(0, 4096)),
    hasObjects: false,
    mentionsObjects: false,
    hasDocuments: false,
  }
  if (!isOnlyFile && isLog(name, reading.head)) return { name }
  if (isBinary(reading.head)) return entryOf(reading)
  const reader = documentReader(fileHandler(dump, reading))
  const decoder = new TextDecoder(encoding)
  for await (const chunk of all) {
    const bytes = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length)
    // Windows PowerShell writes UTF-16, and other shells append UTF-8. Either would pass for prose beside the other.
    if (bytes.includes('metadata', 0, encoding === 'utf-8' ? 'utf16le' : 'utf8'))
      reading.damage ??= 'it mixes UTF-16 and UTF-8'
    const text = decoder.decode(bytes, { stream: true })
    reading.mentionsObjects ||= objectFields.test(text)
    reader.push(text)
  }
  reader.end()
  return entryOf(reading)
}
