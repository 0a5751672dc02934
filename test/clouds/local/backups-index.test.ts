import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { silent } from '../../../src/base/events.ts'
import { sha256OfFile } from '../../../src/base/exec/local.ts'
import { backupFolder } from '../../../src/state/backups/folder.ts'
import { backupPrivateKey } from '../../../src/state/backups/operator-key.ts'
import { unsealIndex } from '../../../src/state/backups/state.ts'
import { sampleBackup } from '../../state/backups/sample.ts'
import { endpoint, group, network, setUpBench, until } from './bench.ts'

test("a master's snapshot index is stored, and only encrypted", async () => {
  const bench = setUpBench()
  onTestFinished(() => bench.close())
  await bench.start()
  for (const step of [network, endpoint, group('m-a', 'master', ['a'], 1)])
    await bench.cloud.apply('c', step, silent)
  const master = async () => (await bench.cloud.observe('c')).machines[0]
  await until('the master runs', async () => (await master())?.state === 'running')
  const { send, add } = bench.surroundings((await master()).id).backups
  const file = join(bench.home.dir, 'snapshot.db')
  await writeFile(file, 'etcd')
  const taken = {
    ...sampleBackup(new Date(), { cluster: 'c', sizeBytes: 4, sha256: await sha256OfFile(file) }),
    snapshotIndex: 'secret-project',
  }

  await send(file, false)
  const kept = await add(taken, file)

  const store = backupFolder(bench.home)
  expect(await unsealIndex(await store.state(kept), kept, await backupPrivateKey(bench.home))).toBe(
    'secret-project',
  )
  const folder = join(store.location, 'c', kept.uuid)
  for (const name of await readdir(folder))
    expect(await readFile(join(folder, name), 'utf8')).not.toContain('secret-project')
})
