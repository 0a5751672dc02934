import { cp, readdir, rm, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest'
import { kubernetes } from '../../src/base/constants.ts'
import { listBackups } from '../../src/operations/backups/backups.ts'
import { createCluster } from '../../src/operations/cluster/create.ts'
import { openLostCluster, type RestoreOptions } from '../../src/operations/recovery/lost-cluster.ts'
import { newRecycleBin, withRecycleBin } from '../../src/spec/recycle-bin.ts'
import { createSealingKey } from '../../src/state/backups/age.ts'
import type { Backup } from '../../src/state/backups/backup.ts'
import { backupFolder } from '../../src/state/backups/folder.ts'
import { backupPublicKey } from '../../src/state/backups/operator-key.ts'
import { keys } from '../../src/state/store/keys.ts'
import { take } from '../state/backups/take.ts'
import { declare, type TestOperation, testOperation } from './support.ts'

let setup: TestOperation
let folder: string

beforeEach(() => {
  setup = testOperation()
  folder = backupFolder(setup.operation.home).location
})
afterEach(() => setup.remove())

/** Declares a cluster, backs it up, and loses it. */
async function lose(
  cluster: string,
  at: string,
  { sealed = true, version = kubernetes.defaultVersion as string, revoked = '' } = {},
): Promise<Backup> {
  const { operation } = setup
  const { store } = operation
  await createCluster(operation, declare({ name: cluster, workers: 2 }))
  const declared = (await store.get(keys.clusterSpec(cluster)))?.value ?? ''
  await store.put(keys.clusterSpec(cluster), declared.replace(kubernetes.defaultVersion, version))
  if (revoked)
    await store.put(keys.administrators(cluster), JSON.stringify({ group: 'new', revoked: [revoked] }))
  const backup = await take(operation, new Date(at), `${cluster} at ${at}`, { cluster })
  if (!sealed) await rm(join(folder, cluster, backup.uuid, `${backup.id}.state.age`))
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
  const { cluster, groups } = declare({ name: 'try', workers: 2 })
  expect(declaration).toEqual({ cluster: withRecycleBin(cluster, newRecycleBin), groups })
})

test('without a directory, the backups of the named cluster are used', async () => {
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
  await cp(join(files, `${other.id}.state.age`), join(files, `${without.id}.state.age`))
  await expect(open({ backup: without.id })).rejects.toThrow('belongs to another backup')

  await truncate(join(files, `${other.id}.db.zst.age`), 3)
  await expect(open()).rejects.toMatchObject({ code: 'backup-damaged' })
  expect(await readdir(files)).toHaveLength(6)
})

test('the list of backups shows which ones are corrupt', async () => {
  const whole = await lose('try', '2026-12-17T18:00:00Z')
  const damaged = await lose('try', '2026-12-17T19:00:00Z')
  await truncate(join(folder, 'try', damaged.uuid, `${damaged.id}.state.age`), 300)

  const listed = await listBackups(setup.operation, 'try')

  expect(listed).toEqual([{ ...damaged, damage: expect.any(String) }, whole])
})

test('another private key does not open it', async () => {
  await lose('try', '2026-12-17T18:00:00Z')
  const keyFile = join(setup.operation.home.dir, 'other.key')

  await writeFile(keyFile, createSealingKey())
  await expect(open({ keyFile })).rejects.toMatchObject({ code: 'backup-key-wrong', exitCode: 2 })

  await writeFile(keyFile, 'my notes')
  await expect(open({ keyFile })).rejects.toThrow('contains no private backup key')
})

test('an older backup gets the keys and revocations of the newest', async () => {
  const older = await lose('try', '2026-12-17T18:00:00Z')
  await lose('try', '2026-12-17T19:00:00Z', { revoked: 'stolen' })

  const { state } = await open({ backup: older.id })

  expect(state['pki/private/administrators.json']).toContain('stolen')
})

test('a minor version that was dropped is restored with the next one, and no other', async () => {
  const [oldest] = kubernetes.minorVersions
  await lose('try', '2026-12-17T18:00:00Z', { version: `1.${Number(oldest.slice(2)) - 1}.9` })
  const refused = {
    code: 'kubernetes-version-unsupported',
    remedy: expect.stringContaining(`${oldest} with --kubernetes-version`),
  }

  await expect(open()).rejects.toMatchObject(refused)
  await expect(open({ kubernetesVersion: kubernetes.defaultVersion })).rejects.toMatchObject(refused)
  const { declaration } = await open({ kubernetesVersion: `${oldest}.1` })

  expect(declaration.cluster.spec.kubernetesVersion).toBe(`${oldest}.1`)
})

test('a home that has another key for backups says so', async () => {
  await lose('try', '2026-12-17T18:00:00Z')
  const [other, warnings] = [testOperation(), []]
  onTestFinished(() => other.remove())
  const operation = { ...other.operation, report: (event) => warnings.push(event.message) }
  const options = { folder, keyFile: join(setup.operation.home.dir, 'backup.key') }

  await openLostCluster(operation, options)
  expect(warnings).toEqual([])
  await backupPublicKey(operation.home)
  await openLostCluster(operation, options)

  expect(warnings).toEqual([expect.stringContaining('export backup-key')])
})
