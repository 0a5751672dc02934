import { randomBytes } from 'node:crypto'
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { deflateRawSync, gzipSync, zstdCompressSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { snapshotInFile } from '../../../src/features/snapshots/snapshot.ts'

const data = randomBytes(200_000).toString('hex')
/** As Go writes it: the sizes follow the data. */
const zipHeader = Buffer.from(`504b0304140008000800${'00'.repeat(16)}0100000061`, 'hex')
const zip = (trailing: number) => Buffer.concat([zipHeader, deflateRawSync(data), randomBytes(trailing)])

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
  ['zip', zip(100)],
  ['zip with more entries', zip(500_000)],
  ['gzip', gzipSync(data)],
  ['zstd', zstdCompressSync(data)],
])('%s is opened', async (_, content) => {
  expect((await opened(content)) === data).toBe(true)
})

test.each([
  ['with age', 'age-encryption.org/v1\n'],
  ['SQLite', gzipSync('SQLite format 3\0')],
  ['tar archive', gzipSync(`${'\0'.repeat(257)}ustar`)],
  ['cannot be decompressed', zip(0).subarray(0, 9000)],
])('the refusal says "%s"', async (reason, content) => {
  await expect(opened(content)).rejects.toMatchObject({
    code: 'snapshot-unusable',
    message: expect.stringContaining(reason),
  })
})
