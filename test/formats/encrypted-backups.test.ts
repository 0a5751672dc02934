import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { hasObject, indexFormat } from '../../src/kube/etcd/snapshot-index.ts'
import { withPlainSnapshot } from '../../src/operations/backups/secrets.ts'
import { createCluster } from '../../src/operations/cluster/create.ts'
import { openCluster } from '../../src/operations/operation.ts'
import { openLostCluster } from '../../src/operations/recovery/lost-cluster.ts'
import { parseKeyFile } from '../../src/state/backups/age.ts'
import { unsealIndex } from '../../src/state/backups/state.ts'
import { keys } from '../../src/state/store/keys.ts'
import { declare, testOperation } from '../operations/support.ts'

test.each([
  [2, '59766f9', 'main-20261226t230000z.db.age'],
  [3, 'df4e3aa0', 'main-20270103t050000z.db.zst.age'],
])(
  'a backup of version %i opens with the operator’s key, and with the cluster’s own',
  async (_, commit, name) => {
    const { operation, remove } = testOperation()
    onTestFinished(remove)
    const folder = join(operation.home.dir, 'copy')
    cpSync(join(import.meta.dirname, '../fixtures', commit), folder, { recursive: true })
    const snapshot = join(folder, name)
    writeFileSync(snapshot, Buffer.from(readFileSync(`${snapshot}.base64`, 'utf8'), 'base64'))
    const keyFile = join(folder, 'backup.key')

    const { backup, source, state } = await openLostCluster(operation, { folder, keyFile })

    await createCluster(operation, declare())
    const cluster = await openCluster(operation, 'try')
    const read = (key?: string) =>
      withPlainSnapshot(operation, cluster, backup, { source, keyFile: key }, async (file) =>
        readFileSync(file, 'utf8'),
      )
    expect(await read(keyFile)).toBe('a snapshot')
    await operation.store.put(keys.secretsKeys('try'), state['pki/private/secrets-keys.json'])
    expect(await read()).toBe('a snapshot')
  },
)

test('a snapshot index of version 1 finds its objects', async () => {
  const read = (path: string) => readFileSync(join(import.meta.dirname, '../fixtures', path), 'utf8')
  const backup = JSON.parse(read('59766f9/main-20261226t230000z.json'))
  const key = (await parseKeyFile(Buffer.from(read('59766f9/backup.key')))) ?? ''

  const text = await unsealIndex(read(`4924c05a/${backup.id}.state.age`), backup, key)

  const index = indexFormat.parse(text ?? '', 'the index')
  expect(index.namespaces).toContainEqual({ name: 'shop', createRevision: 2, isTerminating: false })
  expect(['map-1', 'map-2'].map((name) => hasObject(index, 'configmaps', 'shop', name))).toEqual([
    true,
    false,
  ])
})
