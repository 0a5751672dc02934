import { createHash, Hash, randomBytes } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createZstdCompress } from 'node:zlib'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { describeSnapshot } from '../../../src/agent/tasks/backup.ts'
import { through } from '../../../src/base/through.ts'
import type { Backup } from '../../../src/state/backups/backup.ts'
import { backupFolder } from '../../../src/state/backups/folder.ts'
import { keepBackup } from '../../../src/state/backups/keep.ts'
import { backupPublicKey } from '../../../src/state/backups/operator-key.ts'
import { testOperation } from '../../operations/support.ts'
import { sampleBackup } from './sample.ts'

const sha256 = (content: Buffer): Buffer => createHash('sha256').update(content).digest()
const database = randomBytes(4 * 2 ** 20)
const snapshot = Buffer.concat([database, sha256(database)])
let bed: ReturnType<typeof testOperation>
let file: string

beforeEach(() => {
  bed = testOperation()
  file = join(bed.operation.home.dir, 'snapshot.db')
})
afterEach(() => {
  vi.restoreAllMocks()
  return bed.remove()
})

/** Does with the file what a master does. @param arrives what the encrypting process reads instead */
async function backUp(content: Buffer, arrives = content): Promise<Backup> {
  const { home, store } = bed.operation
  const keeper = { backups: backupFolder(home), store, publicPems: [(await backupPublicKey(home)).pem] }
  writeFileSync(file, content)
  const taken = sampleBackup(new Date(), await describeSnapshot(file))
  writeFileSync(file, arrives)
  return keepBackup(keeper, taken, file)
}

test('a backup hashes its data twice, and records the checksums of both whole files', async () => {
  const update = vi.spyOn(Hash.prototype, 'update')

  const backup = await backUp(snapshot)

  const hashedBytes = update.mock.calls.reduce((sum, [data]) => sum + Buffer.byteLength(data), 0)
  expect(Math.round(hashedBytes / snapshot.length)).toBe(2)
  expect(backup).toMatchObject({ sizeBytes: snapshot.length, sha256: sha256(snapshot).toString('hex') })
  const stored = await backupFolder(bed.operation.home).withSnapshot(backup, async (path) =>
    readFileSync(path),
  )
  expect(backup.encrypted?.sha256).toBe(sha256(stored).toString('hex'))
})

const flipped = (at: number): Buffer => Buffer.from(snapshot).fill(~snapshot[at], at, at + 1)
const other = randomBytes(512)

test.each([
  ['changed data', snapshot, flipped(1000)],
  ['a changed checksum', snapshot, flipped(snapshot.length - 1)],
  ['no checksum', snapshot, database],
  ['a missing end', snapshot, snapshot.subarray(0, 2 ** 20)],
  ['the content of another snapshot', snapshot, Buffer.concat([other, sha256(other)])],
  ['data that was changed before the master read it', flipped(1000), flipped(1000)],
])('a snapshot that arrives with %s is not kept', async (_, content, arrives) => {
  await expect(backUp(content, arrives)).rejects.toMatchObject({ code: 'backup-damaged' })

  expect(await backupFolder(bed.operation.home).list('try')).toEqual([])
})

test('the small parts from a socket reach zlib in few writes, even if their buffer is reused', async () => {
  async function* fromSocket() {
    const buffer = Buffer.alloc(16_001)
    for (let at = 0; at < snapshot.length; at += buffer.length)
      yield buffer.subarray(0, snapshot.copy(buffer, 0, at))
  }
  const [compressor, seen] = [createZstdCompress(), [] as Buffer[]]

  await Array.fromAsync(through(compressor, fromSocket(), (part) => seen.push(Buffer.from(part))))

  expect(seen.length).toBeLessThanOrEqual(5)
  expect(Buffer.concat(seen).equals(snapshot)).toBe(true)
})
