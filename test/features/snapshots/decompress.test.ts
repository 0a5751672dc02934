import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { gzipSync, zstdCompressSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { snapshotInFile } from '../../../src/features/snapshots/snapshot.ts'

const data = randomBytes(200_000).toString('hex')
const twoFrames = Buffer.concat([data.slice(0, 9000), data.slice(9000)].map((part) => zstdCompressSync(part)))

/** To a pipe, Python writes the sizes after the data, as Go does. */
function zip(...others: Buffer[]): Buffer {
  const cwd = mkdtempSync(join(tmpdir(), 'zip-'))
  const names = [data, ...others].map((content, at) => {
    writeFileSync(join(cwd, `${at}`), content)
    return `${at}`
  })
  const archive = execFileSync('sh', ['-c', `python3 -m zipfile -c /dev/stdout ${names.join(' ')} | cat`], {
    cwd,
  })
  rmSync(cwd, { recursive: true })
  return archive
}

async function opened(content: Buffer | string): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'decompress-'))
  await writeFile(join(folder, 'given'), content)
  let text = ''
  const read = async (file: string) => {
    text = await readFile(file, 'utf8')
  }
  try {
    const snapshot = await snapshotInFile(join(folder, 'given'), undefined)
    await snapshot.withFile(folder, read, new AbortController().signal)
    return text
  } finally {
    expect(await readdir(folder)).toEqual(['given'])
    await rm(folder, { recursive: true })
  }
}

test.each([
  ['plain', data],
  ['zip', zip()],
  ['zip with more entries', zip(randomBytes(500_000))],
  ['gzip', gzipSync(data)],
  ['zstd', zstdCompressSync(data)],
  ['zstd with two frames', twoFrames],
])('%s is opened', async (_, content) => {
  expect((await opened(content)) === data).toBe(true)
})

test.each([
  ['with age', 'age-encryption.org/v1\n'],
  ['SQLite', gzipSync('SQLite format 3\0')],
  ['tar archive', gzipSync(`${'\0'.repeat(257)}ustar`)],
  ['data after its end', Buffer.concat([zstdCompressSync(data), Buffer.from('more')])],
  ['cannot be decompressed', twoFrames.subarray(0, -9)],
  ['cannot be decompressed', zip().subarray(0, 9000)],
])('the refusal says "%s"', async (reason, content) => {
  await expect(opened(content)).rejects.toMatchObject({
    code: 'snapshot-unusable',
    message: expect.stringContaining(reason),
  })
})
