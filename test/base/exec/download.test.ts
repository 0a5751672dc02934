import { randomBytes } from 'node:crypto'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { localHost } from '../../../src/base/exec/local.ts'
import { download } from '../../../src/base/exec/remote-files.ts'
import { scratch } from '../../assets/scratch.ts'

const mib = 2 ** 20

test('a file arrives whole, in parts', async () => {
  const folder = await scratch()
  const content = randomBytes(2 * mib + 7)
  await writeFile(join(folder, 'there'), content)

  await download(localHost(), join(folder, 'there'), join(folder, 'here'), { partMib: 1 })

  expect((await readFile(join(folder, 'here'))).equals(content)).toBe(true)
})

test('a file with space for more is read up to the first unused part', async () => {
  const folder = await scratch()
  await writeFile(join(folder, 'there'), Buffer.concat([randomBytes(10), Buffer.alloc(5 * mib)]))
  const isEnd = (part: Buffer) => part.every((byte) => byte === 0)

  await download(localHost(), join(folder, 'there'), join(folder, 'here'), { partMib: 1, isEnd })

  expect(await readFile(join(folder, 'here'))).toHaveLength(2 * mib)
})
