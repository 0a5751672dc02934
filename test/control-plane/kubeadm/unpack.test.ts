import { randomBytes } from 'node:crypto'
import { mkdtemp, readdir, readFile, stat, truncate } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { textEntry, withFolders, writeTarball } from '../../../src/assets/tar.ts'
import { localHost } from '../../../src/base/exec/local.ts'
import { unpack } from '../../../src/control-plane/kubeadm/host/unpack.ts'

const contents = [0, 1, 512, 513, 300_001].map((size) => randomBytes(size).toString('base64').slice(0, size))

async function packed(): Promise<{ archive: string; root: string }> {
  const folder = await mkdtemp(join(tmpdir(), 'unpack-'))
  const files = contents.map((text, at) => textEntry(`bin/${at}`, text, 0o750))
  const archive = join(folder, 'archive')
  await writeTarball([...withFolders(files, ['empty']), textEntry('./a/b/last', '\0\n')], archive)
  return { archive, root: join(folder, 'root') }
}

test('extracts files of any size with their modes', async () => {
  const { archive, root } = await packed()

  await unpack(localHost(), archive, root, `${root}/a/b/last`)

  expect(await Promise.all(contents.map((_, at) => readFile(`${root}/bin/${at}`, 'utf8')))).toEqual(contents)
  expect((await stat(`${root}/bin/1`)).mode & 0o777).toBe(0o750)
  expect(await readdir(`${root}/empty`)).toEqual([])
  expect(await readdir(`${root}/a/b`)).toEqual(['.last'])
})

test('a truncated archive fails', async () => {
  const { archive, root } = await packed()
  await truncate(archive, 100_000)

  await expect(unpack(localHost(), archive, root)).rejects.toMatchObject({ exitStatus: 1 })
})

test('a path that `unpack` would read only the end of is refused', async () => {
  const entry = textEntry(`${'a'.repeat(50)}/${'b'.repeat(50)}`, '')

  await expect(writeTarball([entry], (await packed()).archive)).rejects.toThrow('does not fit')
})
