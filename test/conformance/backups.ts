import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeEach, describe, expect, test } from 'vitest'
import { sha256OfFile } from '../../src/base/exec/local.ts'
import type { Backup } from '../../src/state/backups/backup.ts'
import type { BackupStore } from '../../src/state/backups/store.ts'
import { scratch } from '../assets/scratch.ts'
import { sampleBackup } from '../state/backups/sample.ts'

export interface OpenedBackups {
  store: BackupStore
  /** All files and their content, by `CLUSTER/UUID/NAME`. */
  files(): Promise<string[]>
  /** Replaces a file behind the store's back. */
  damage(name: string, text?: string): Promise<void>
}

/** A file that was sent, and what is known about it. */
export async function sent(at: string, content: string): Promise<{ backup: Backup; file: string }> {
  const file = join(await scratch(), 'sent.db')
  await writeFile(file, content)
  const backup = sampleBackup(new Date(at), { sizeBytes: content.length, sha256: await sha256OfFile(file) })
  return { backup, file }
}

/** What every BackupStore must do. `open` gives a new, empty one each time. */
export function backupConformance(name: string, open: () => Promise<OpenedBackups>): void {
  describe(`${name}: backups`, () => {
    let opened: OpenedBackups
    let store: BackupStore
    beforeEach(async () => {
      opened = await open()
      store = opened.store
    })

    test('a backup is kept with what is known about it, newest first', async () => {
      const first = await sent('2026-12-17T18:00:00Z', 'one')
      await store.add(first.backup, first.file, 'sealed')
      const second = await sent('2026-12-17T19:00:00Z', 'two')
      await store.add(second.backup, second.file)

      expect(await store.list('try')).toEqual([second.backup, first.backup])
      expect(await store.withSnapshot(first.backup, (file) => readFile(file, 'utf8'))).toBe('one')
      expect(await store.state(first.backup)).toBe('sealed')
      expect(await store.state(second.backup)).toBeUndefined()
      expect(await store.list('other')).toEqual([])
      expect(await store.list('tr')).toEqual([])
    })

    test('what arrived damaged is not kept', async () => {
      const { backup, file } = await sent('2026-12-17T18:00:00Z', 'whole')
      await writeFile(file, 'half')

      await expect(store.add(backup, file)).rejects.toMatchObject({ code: 'backup-damaged' })

      expect(await opened.files()).toEqual([])
    })

    test('a backup is never replaced', async () => {
      const first = await sent('2026-12-17T18:00:00Z', 'one')
      await store.add(first.backup, first.file)
      const other = await sent('2026-12-17T18:00:00Z', 'other')

      await expect(store.add(other.backup, other.file)).rejects.toMatchObject({ code: 'backup-exists' })

      expect(await store.list('try')).toEqual([first.backup])
      await store.verify(first.backup)
    })

    test('a snapshot that was damaged or lost since is not used', async () => {
      const { backup, file } = await sent('2026-12-17T18:00:00Z', 'whole')
      await store.add(backup, file)
      await opened.damage(`try/${backup.uuid}/${backup.id}.db`)
      const lost = { ...backup, id: 'main-20261217t200000z' }

      for (const one of [backup, lost]) {
        await expect(store.verify(one)).rejects.toMatchObject({ code: 'backup-damaged' })
        await expect(store.withSnapshot(one, async () => {})).rejects.toMatchObject({
          code: 'backup-damaged',
        })
      }
    })

    test('only backups that are no longer wanted are removed, with all their files', async () => {
      for (const at of ['18:00', '18:15', '18:30', '19:00']) {
        const { backup, file } = await sent(`2026-12-17T${at}:00Z`, at)
        await store.add(at === '18:15' ? { ...backup, manual: true } : backup, file, 'sealed')
      }
      await opened.damage('try/notes.txt')

      await store.prune('try')

      const left = ['main-20261217t190000z', 'main-20261217t183000z', 'main-20261217t181500z']
      expect((await store.list('try')).map(({ id }) => id)).toEqual(left)
      expect(await opened.files()).toHaveLength(3 * left.length + 1)
    })

    test('backups of a newer release are never left out silently, and never removed', async () => {
      const backups: Backup[] = []
      for (const at of ['18:00', '18:15', '18:30']) {
        const { backup, file } = await sent(`2026-12-17T${at}:00Z`, at)
        await store.add(backup, file, at === '18:15' ? '{"format":"holdfast-sealed-2"}' : 'sealed')
        backups.push(backup)
      }
      const id = backups[0]?.id
      await opened.damage(`try/${backups[0]?.uuid}/${id}.json`, '{"version":4}')
      const newer: string[] = []

      await store.prune('try')

      await expect(store.list('try')).rejects.toMatchObject({ code: 'format-too-new' })
      expect(await store.list('try', (one) => newer.push(one.id))).toHaveLength(2)
      expect(newer).toEqual([id])
      expect(await opened.files()).toHaveLength(9)
    })
  })
}
