import { cp, mkdir, readdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { backupFolder, findBackups } from '../../../src/state/backups/folder.ts'
import { scratch } from '../../assets/scratch.ts'
import { backupConformance, sent } from '../../conformance/backups.ts'

backupConformance('folder', async () => {
  const store = backupFolder({ dir: await scratch() })
  return {
    store,
    async files() {
      await mkdir(store.location, { recursive: true })
      const found = await readdir(store.location, { recursive: true, withFileTypes: true })
      return found.filter((one) => one.isFile()).map(({ name, parentPath }) => join(parentPath, name))
    },
    async damage(name, text = 'rotten') {
      const path = join(store.location, name)
      await mkdir(dirname(path), { recursive: true })
      await writeFile(path, text)
    },
  }
})

test('backups are found in a copy of any of their folders', async () => {
  const dir = await scratch()
  const { backup, file } = await sent('2026-12-17T18:00:00Z', 'whole')
  await backupFolder({ dir }).add(backup, file)
  const copy = join(dir, 'usb stick')
  await cp(join(dir, 'backups', 'try', backup.uuid), copy, { recursive: true })

  expect(await findBackups(copy)).toEqual([{ backup, folder: copy }])
  const all = await findBackups(join(dir, 'backups'))
  expect(all.map((found) => found.backup)).toEqual([backup])
})
