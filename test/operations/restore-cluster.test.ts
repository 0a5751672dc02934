import { cp, readdir, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { Backup } from '../../src/backups/backup.ts'
import { backupFolder } from '../../src/backups/folder.ts'
import { backupPublicKey } from '../../src/backups/operator-key.ts'
import { createSealingKey } from '../../src/backups/seal.ts'
import { sealState } from '../../src/backups/state.ts'
import { sha256OfFile } from '../../src/hosts/local.ts'
import { listBackups } from '../../src/operations/backups.ts'
import { createCluster } from '../../src/operations/create.ts'
import { openLostCluster, type RestoreOptions } from '../../src/operations/restore-cluster.ts'
import { keys } from '../../src/store/keys.ts'
import { sampleBackup } from '../backups/sample.ts'
import { declare, type TestOperation, testOperation } from './support.ts'

let setup: TestOperation
let folder: string

beforeEach(() => {
  setup = testOperation()
  folder = backupFolder(setup.operation.home).location
})
afterEach(() => setup.remove())

/** Declares a cluster, backs it up, and loses it. */
async function lose(cluster: string, at: string, { sealed = true } = {}): Promise<Backup> {
  const { operation } = setup
  const { home, store } = operation
  await createCluster(operation, declare({ name: cluster, workers: 2 }))
  const file = join(home.dir, 'snapshot.db')
  await writeFile(file, `${cluster} at ${at}`)
  const backup = sampleBackup(new Date(at), { cluster, sha256: await sha256OfFile(file) })
  const { pem } = await backupPublicKey(home)
  await backupFolder(home).add(backup, file, sealed ? await sealState(store, backup, pem) : undefined)
  for (const key of await store.list(keys.cluster(cluster))) await store.delete(key)
  return backup
}

const open = (options: Partial<RestoreOptions> = {}) =>
  openLostCluster(setup.operation, { folder, ...options })

test('the newest backup has the declaration of a lost cluster', async () => {
  await lose('try', '2026-12-17T18:00:00Z')
  const newest = await lose('try', '2026-12-17T19:00:00Z')

  const { backup, declaration } = await open()

  expect(backup).toEqual(newest)
  expect(declaration).toEqual(declare({ name: 'try', workers: 2 }))
})

test('without a folder, the backups of the named cluster are used', async () => {
  const backup = await lose('try', '2026-12-17T18:00:00Z')
  await lose('other', '2026-12-17T19:00:00Z')

  expect((await open({ folder: undefined, cluster: 'try' })).backup).toEqual(backup)
})

test('another backup can be chosen', async () => {
  const older = await lose('try', '2026-12-17T18:00:00Z')
  await lose('try', '2026-12-17T19:00:00Z')

  expect((await open({ backup: older.id })).backup).toEqual(older)
})

test('a cluster that exists is not created again, unless restoring it was interrupted', async () => {
  const begun = await lose('try', '2026-12-17T18:00:00Z')
  const newer = await lose('try', '2026-12-17T19:00:00Z')
  await createCluster(setup.operation, declare())

  await expect(open()).rejects.toMatchObject({ code: 'cluster-exists' })

  await setup.operation.store.put(keys.restoring('try'), JSON.stringify({ backup: begun.id }))
  expect((await open()).backup).toEqual(begun)
  await expect(open({ backup: newer.id })).rejects.toThrow(`from ${begun.id} has not finished`)
})

test('of several clusters, one has to be named', async () => {
  await lose('try', '2026-12-17T18:00:00Z')
  await lose('other', '2026-12-17T18:00:00Z')

  await expect(open()).rejects.toThrow('other, try')
  expect((await open({ cluster: 'other' })).backup.cluster).toBe('other')
  await expect(open({ cluster: 'third' })).rejects.toMatchObject({ code: 'backup-not-found' })
})

test('without its own state store or a whole snapshot, a backup is not used', async () => {
  const without = await lose('try', '2026-12-17T18:00:00Z', { sealed: false })
  await expect(open()).rejects.toMatchObject({ code: 'backup-damaged' })

  const other = await lose('try', '2026-12-17T19:00:00Z')
  const files = join(folder, 'try', other.uuid)
  await cp(join(files, `${other.id}.state`), join(files, `${without.id}.state`))
  await expect(open({ backup: without.id })).rejects.toThrow('belongs to another backup')

  await truncate(join(files, `${other.id}.db`), 3)
  await expect(open()).rejects.toMatchObject({ code: 'backup-damaged' })
  expect(await readdir(files)).toHaveLength(6)
})

test('the list of backups shows which ones are damaged', async () => {
  const whole = await lose('try', '2026-12-17T18:00:00Z')
  const damaged = await lose('try', '2026-12-17T19:00:00Z')
  await truncate(join(folder, 'try', damaged.uuid, `${damaged.id}.state`), 300)

  const listed = await listBackups(setup.operation, 'try')

  expect(listed).toEqual([{ ...damaged, damage: expect.any(String) }, whole])
})

test('another private key does not open it', async () => {
  await lose('try', '2026-12-17T18:00:00Z')
  const keyFile = join(setup.operation.home.dir, 'other.key')

  await writeFile(keyFile, createSealingKey())
  await expect(open({ keyFile })).rejects.toMatchObject({ code: 'backup-key-wrong', exitCode: 2 })

  await writeFile(keyFile, 'my notes')
  await expect(open({ keyFile })).rejects.toThrow('contains no private key')
})
