import { mkdir, mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { placeContainerd } from '../../../src/clouds/local/machine/containerd.ts'
import { scratch } from '../../assets/scratch.ts'

const database = 'io.containerd.metadata.v1.bolt/meta.db'
const inImage = 'io.containerd.snapshotter.v1.overlayfs/snapshots/1/fs/some.db'

async function fillTemplate(template: string): Promise<string> {
  const files = { [database]: 'database', [inImage]: 'part of an image', blob: 'blob' }
  for (const [name, content] of Object.entries(files)) {
    await mkdir(dirname(join(template, name)), { recursive: true })
    await writeFile(join(template, name), content)
  }
  return template
}

const inode = async (...path: string[]): Promise<number> => (await stat(join(...path))).ino

test('a machine shares the images and has databases of its own', async () => {
  const [template, dir] = [await fillTemplate(await scratch()), await scratch()]
  const target = join(dir, 'machine', 'containerd')

  await placeContainerd({ dir }, template, target)
  await writeFile(join(target, database), 'changed by a machine')

  expect(await inode(target, 'blob')).toBe(await inode(template, 'blob'))
  expect(await inode(target, inImage)).toBe(await inode(template, inImage))
  expect(await readFile(join(template, database), 'utf8')).toBe('database')
})

test('images on another file system are copied once for all machines of a home', async ({ skip }) => {
  const dir = await scratch()
  const other = await stat('/dev/shm').catch(() => undefined)
  if (!other || other.dev === (await stat(dir)).dev) return skip()
  const template = await fillTemplate(await mkdtemp('/dev/shm/holdfast-test-'))
  onTestFinished(() => rm(template, { recursive: true }))
  const [a, b, later] = [join(dir, 'a'), join(dir, 'b'), join(dir, 'later')]

  await Promise.all([a, b].map((target) => placeContainerd({ dir }, template, target)))
  await writeFile(join(a, database), 'changed by a machine')
  await placeContainerd({ dir }, template, later)

  expect(await readFile(join(a, 'blob'), 'utf8')).toBe('blob')
  for (const machine of [b, later]) {
    expect(await inode(machine, 'blob')).toBe(await inode(a, 'blob'))
    expect(await readFile(join(machine, database), 'utf8')).toBe('database')
  }
})
