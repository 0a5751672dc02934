import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { withPlainSnapshot } from '../../src/operations/backups/secrets.ts'
import { createCluster } from '../../src/operations/cluster/create.ts'
import { openCluster } from '../../src/operations/operation.ts'
import { openLostCluster } from '../../src/operations/recovery/lost-cluster.ts'
import { keys } from '../../src/state/store/keys.ts'
import { declare, testOperation } from '../operations/support.ts'

test('a backup of version 2 opens with the operator’s key, and with the cluster’s own', async () => {
  const { operation, remove } = testOperation()
  onTestFinished(remove)
  const folder = join(operation.home.dir, 'copy')
  cpSync(join(import.meta.dirname, '../fixtures/59766f9'), folder, { recursive: true })
  const snapshot = join(folder, 'main-20261226t230000z.db.age')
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
})
