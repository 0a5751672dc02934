import { createHash } from 'node:crypto'
import { type FileHandle, open } from 'node:fs/promises'
import { setImmediate } from 'node:timers/promises'
import { etcdChecksumBytes } from '../../state/backups/backup.ts'
import { keyValueFields } from './bolt.ts'
import { readRevisions } from './database.ts'
import { parseMessage } from './protobuf.ts'

/**
 * Overwrites bytes in a snapshot, without etcd. bbolt has no checksum for its leaves, so an edit that keeps the length
 * only invalidates the SHA-256 that etcd appends to the file.
 * @see etcdutl/snapshot/v3_snapshot.go in etcd
 */

/** Both are a whole revision, and have the same length. */
export interface Edit {
  before: Buffer
  after: Buffer
}

const sectorBytes = 512
const chunkBytes = 2 ** 20
const revisionsPerTurn = 500

/** The edits that replace every match with `text`, which must be as long, in the values of keys with this suffix. */
export async function findEdits(
  path: string,
  keySuffix: string,
  match: RegExp,
  text: string,
): Promise<Edit[]> {
  const edits: Edit[] = []
  let count = 0
  for (const { keyValue } of readRevisions(path)) {
    if (++count % revisionsPerTurn === 0) await setImmediate()
    if (!parseMessage(keyValue)?.bytes(keyValueFields.key).toString().endsWith(keySuffix)) continue
    const after = Buffer.from(keyValue.toString('latin1').replaceAll(match, text), 'latin1')
    if (after.length === keyValue.length && !after.equals(keyValue))
      edits.push({ before: Buffer.from(keyValue), after })
  }
  return edits
}

/** Leaves a file whose hash is missing or wrong unchanged, so that `etcdutl` still rejects it. */
export async function applyEdits(path: string, edits: readonly Edit[]): Promise<void> {
  const file = await open(path, 'r+')
  try {
    const end = (await file.stat()).size - etcdChecksumBytes
    if (end % sectorBytes !== 0) return
    const { hash, found } = await scan(file, end, edits)
    if (!hash.equals((await file.read(Buffer.alloc(etcdChecksumBytes), 0, etcdChecksumBytes, end)).buffer))
      return
    for (const [at, { after }] of found) await file.write(after, 0, after.length, at)
    await file.write((await scan(file, end, [])).hash, 0, etcdChecksumBytes, end)
  } finally {
    await file.close()
  }
}

/** @returns the hash of the bytes before `end`, and the edits by their offsets */
async function scan(
  file: FileHandle,
  end: number,
  edits: readonly Edit[],
): Promise<{ hash: Buffer; found: Map<number, Edit> }> {
  const [hash, found] = [createHash('sha256'), new Map<number, Edit>()]
  // Reads overlap, because a revision may straddle two chunks.
  const buffer = Buffer.alloc(chunkBytes + Math.max(0, ...edits.map(({ before }) => before.length)))
  for (let start = 0; start < end; start += chunkBytes) {
    const { bytesRead } = await file.read(buffer, 0, Math.min(buffer.length, end - start), start)
    const chunk = buffer.subarray(0, bytesRead)
    hash.update(chunk.subarray(0, chunkBytes))
    for (const edit of edits)
      for (let at = chunk.indexOf(edit.before); at >= 0; at = chunk.indexOf(edit.before, at + 1))
        found.set(start + at, edit)
  }
  return { hash: hash.digest(), found }
}
