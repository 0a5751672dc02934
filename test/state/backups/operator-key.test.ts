import { rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { createSealingKey, publicHalfOf } from '../../../src/state/backups/age.ts'
import { backupPrivateKey, backupPublicKey } from '../../../src/state/backups/operator-key.ts'
import { scratch } from '../../assets/scratch.ts'

test('commands that start at the same time create one key pair, and only its owner can read it', async () => {
  const home = { dir: await scratch() }

  const made = await Promise.all([1, 2, 3].map(() => backupPublicKey(home)))

  const pem = publicHalfOf(await backupPrivateKey(home))
  expect(made.map((one) => one.pem)).toEqual([pem, pem, pem])
  expect((await stat(join(home.dir, 'backup.key'))).mode & 0o777).toBe(0o600)
})

test('once the private key is kept elsewhere, backups still use the same public key', async () => {
  const home = { dir: await scratch() }
  const { pem } = await backupPublicKey(home)
  await rm(join(home.dir, 'backup.key'))

  expect(await backupPublicKey(home)).toEqual({ pem, created: false })
  await expect(backupPrivateKey(home)).rejects.toMatchObject({ code: 'backup-key-missing' })
})

test('a home without a key uses the one that a cluster was restored with', async () => {
  const home = { dir: await scratch() }
  const former = createSealingKey()

  await backupPublicKey(home, former)

  expect(await backupPrivateKey(home)).toBe(former)
})
