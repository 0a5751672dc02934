import { expect, test } from 'vitest'
import { HoldfastError } from '../../src/base/errors.ts'
import { silent } from '../../src/base/events.ts'
import { takeBackups } from '../../src/operations/backups/backups.ts'

function afterFailing(code: string) {
  const failures = [new HoldfastError(code, 'the first attempt')]
  const backUp = async () => (failures.length > 0 ? Promise.reject(failures.pop()) : { id: 'second' })
  const cluster = { name: 'try', controlPlane: async () => ({ etcdNames: ['main'], backUp }) }
  return takeBackups({ report: silent }, cluster, ['main'])
}

test('a backup is taken again if a scheduled one has the same second in its name', async () => {
  expect(await afterFailing('backup-exists')).toEqual([{ id: 'second' }])
})

test('any other failure is reported', async () => {
  await expect(afterFailing('backups-full')).rejects.toMatchObject({ code: 'backups-full' })
})
