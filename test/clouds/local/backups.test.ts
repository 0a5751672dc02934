import { randomBytes } from 'node:crypto'
import { chown, mkdir, readdir, readFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { Backups } from '../../../src/agent/instance-provider.ts'
import { silent } from '../../../src/base/events.ts'
import { localHost, sha256OfFile } from '../../../src/base/exec/local.ts'
import { workFor } from '../../../src/base/system/owner.ts'
import { call } from '../../../src/clouds/local/api/wire.ts'
import { localPaths } from '../../../src/clouds/local/records/records.ts'
import type { Backup } from '../../../src/state/backups/backup.ts'
import { backupFolder } from '../../../src/state/backups/folder.ts'
import { backupPrivateKey } from '../../../src/state/backups/operator-key.ts'
import { unsealState } from '../../../src/state/backups/state.ts'
import { keys } from '../../../src/state/store/keys.ts'
import { openStore } from '../../../src/state/store/open.ts'
import { sampleBackup } from '../../state/backups/sample.ts'
import { type Bench, endpoint, group, network, setUpBench, until } from './bench.ts'

let bench: Bench
let master: Backups
let worker: Backups
let socketPath: string

beforeEach(async () => {
  bench = setUpBench()
  await bench.start()
  const steps = [network, endpoint, group('m-a', 'master', ['a'], 1), group('w', 'node', ['a'], 1)]
  for (const one of steps) await bench.cloud.apply('c', one, silent)
  const running = async () => {
    const { machines } = await bench.cloud.observe('c')
    return machines.every(({ state }) => state === 'running') && machines.length === 2
  }
  await until('two machines', running)
  const { machines } = await bench.cloud.observe('c')
  const backupsOf = (name: string): Backups => {
    const id = machines.find((machine) => machine.group === name)?.id ?? ''
    const { list, send, add } = bench.surroundings(id).backups
    return { list, add: (backup, file) => send(file, backup.manual).then(() => add(backup, file)) }
  }
  const paths = localPaths(bench.home)
  socketPath = join(
    paths.machineSocketDir('c', machines.find(({ group }) => group === 'm-a').id),
    paths.socketName,
  )
  master = backupsOf('m-a')
  worker = backupsOf('w')
})
afterEach(() => bench.close())

async function snapshot(megabytes: number): Promise<{ backup: Backup; file: string }> {
  const file = join(bench.home.dir, 'snapshot.db')
  await writeFile(file, randomBytes(megabytes * 2 ** 20 + 7))
  const backup = sampleBackup(new Date('2026-12-17T19:00:00Z'), {
    cluster: 'c',
    sizeBytes: megabytes * 2 ** 20 + 7,
    sha256: await sha256OfFile(file),
  })
  return { backup, file }
}

test.runIf(process.geteuid?.() === 0)('backups belong to the owner of the home', async () => {
  await chown(bench.home.dir, 4_000_001, 4_000_001)
  workFor(4_000_001)
  const { backup, file } = await snapshot(0)

  await master.add(backup, file)

  const folder = backupFolder(bench.home).location
  for (const name of ['.', ...(await readdir(folder, { recursive: true }))])
    expect((await stat(join(folder, name))).uid, name).toBe(4_000_001)
})

test('a master sends a snapshot of several parts and finds it in the list', async () => {
  const { backup, file } = await snapshot(9)

  const kept = await master.add(backup, file)

  expect(kept).toMatchObject(backup)
  expect(await master.list()).toEqual([kept])
  await backupFolder(bench.home).verify(kept)
})

test('the agent of an earlier release sends its parts as Base64', async () => {
  const { backup, file } = await snapshot(0)
  const base64 = await readFile(file, 'base64')

  await call({ socketPath, method: 'POST', path: '/backups/parts', body: { offset: 0, base64 } })
  const kept = await call({ socketPath, method: 'POST', path: '/backups', body: backup })

  expect(await master.list()).toEqual([kept])
})

test('a backup without its snapshot, as after a restart of the cloud, says what to do', async () => {
  const { backup } = await snapshot(0)

  await expect(call({ socketPath, method: 'POST', path: '/backups', body: backup })).rejects.toMatchObject({
    code: 'backup-not-taken',
  })
})

test('a snapshot that differs from its checksum is not kept', async () => {
  const { backup, file } = await snapshot(0)
  await writeFile(file, 'changed')

  await expect(master.add(backup, file)).rejects.toMatchObject({ code: 'backup-damaged' })

  expect(await master.list()).toEqual([])
})

test('a backup has the state store, which only the operator can read, and deleting the cluster leaves it', async () => {
  const { backup, file } = await snapshot(0)
  const store = await openStore(bench.home.storeUrl)
  await store.put(keys.secretsKeys('c'), 'the keys')
  await store.put(keys.lock('c', 'up'), 'somebody')
  await store.put(keys.secretsKeys('other'), 'other keys')

  const kept = await master.add(backup, file)
  await store.delete(keys.secretsKeys('c'))

  const sealed = (await backupFolder(bench.home).state(kept)) ?? ''
  expect(sealed).not.toContain('the keys')
  const state = await unsealState(sealed, kept, await backupPrivateKey(bench.home))
  expect(state).toEqual({ 'pki/private/secrets-keys.json': 'the keys' })
})

test.runIf(process.geteuid?.() === 0)(
  'a full disk is named, and nothing of the backup stays on it',
  async () => {
    const { backup, file } = await snapshot(9)
    await mkdir(join(bench.home.dir, 'backups'), { recursive: true })
    const mounted = join(bench.home.dir, 'backups')
    await localHost().run(['mount', '-t', 'tmpfs', '-o', 'size=6m', 'tmpfs', mounted])
    try {
      await expect(master.add(backup, file)).rejects.toMatchObject({ code: 'backups-full' })

      expect(await master.list()).toEqual([])
      expect(await readdir(join(mounted, '.incoming'))).toEqual([])
    } finally {
      await localHost().run(['umount', mounted])
    }
  },
)

test('a master cannot replace a backup, nor write into another cluster’s', async () => {
  const { backup, file } = await snapshot(0)
  await master.add(backup, file)

  await expect(master.add(backup, file)).rejects.toMatchObject({ code: 'backup-exists' })
  await master.add({ ...backup, id: 'main-20261217t200000z', cluster: 'other' }, file)

  expect(await backupFolder(bench.home).list('other')).toEqual([])
  await expect(master.add({ ...backup, uuid: '../../x' }, file)).rejects.toMatchObject({
    code: 'bad-request',
  })
})

test('workers neither see nor add backups', async () => {
  const { backup, file } = await snapshot(0)

  await expect(worker.list()).rejects.toMatchObject({ code: 'backup-denied' })
  await expect(worker.add(backup, file)).rejects.toMatchObject({ code: 'backup-denied' })
})
