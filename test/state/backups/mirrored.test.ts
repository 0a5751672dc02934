import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { sha256Of } from '../../../src/base/digest.ts'
import { createSealingKey, publicHalfOf } from '../../../src/state/backups/age.ts'
import type { Backup } from '../../../src/state/backups/backup.ts'
import { openDestination } from '../../../src/state/backups/destination.ts'
import { backupsInFolder } from '../../../src/state/backups/folder.ts'
import { keepBackup } from '../../../src/state/backups/keep.ts'
import { mirrored } from '../../../src/state/backups/mirrored.ts'
import type { BackupStore } from '../../../src/state/backups/store.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'
import { scratch } from '../../assets/scratch.ts'
import { sampleBackup } from './sample.ts'

async function stores() {
  const dir = await scratch()
  const own = backupsInFolder(join(dir, 'own'))
  const destination = openDestination({ url: join(dir, 'mount') }, {} as never, dir)
  async function keep(backups: BackupStore, daysAgo: number, change: Partial<Backup> = {}): Promise<Backup> {
    const file = join(dir, 'snapshot')
    await writeFile(file, 'data')
    const taken = sampleBackup(new Date(Date.now() - daysAgo * 86_400_000), {
      sha256: sha256Of('data'),
      sizeBytes: 4,
      ...change,
    })
    return keepBackup(
      { backups, store: openMemoryStore(), publicPems: [publicHalfOf(createSealingKey())] },
      taken,
      file,
    )
  }
  return { dir, own, destination, both: mirrored(own, destination), keep }
}

test('a backup is kept if its destination fails, and the failure is reported', async () => {
  const { own, both, keep } = await stores()

  const manual = await keep(both, 0, { manual: true })
  await expect(keep(both, 1)).rejects.toMatchObject({ code: 'backups-unavailable' })

  expect(manual.copyError).toContain('does not exist')
  expect((await own.list('try')).map((backup) => backup.manual)).toEqual([true, false])
})

test('a cluster prunes only its own backups at the destination, and knows which of them it has itself', async () => {
  const { dir, destination, both, keep } = await stores()
  await mkdir(join(dir, 'mount/try'), { recursive: true })
  const weeks = Array.from({ length: 26 }, (_, week) => 7 * week + 1)
  const uuid = '0b0e7c1a-1111-4a2b-9a51-0d7f6f2d1c00'
  for (const day of weeks) await keep(destination, day)
  for (const day of weeks) await keep(both, day, { uuid })

  await both.prune('try', uuid)

  const left = await both.list('try')
  expect(left.filter((one) => one.uuid === uuid && one.copiedTo && !one.onlyAtDestination)).toHaveLength(24)
  expect(left.filter((one) => one.onlyAtDestination)).toHaveLength(26)
})
