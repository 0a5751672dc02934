import { setTimeout as sleep } from 'node:timers/promises'
import { beforeAll, expect, test } from 'vitest'
import { silent } from '../../../src/base/events.ts'
import { loseVolumes } from '../../../src/features/drills/episode.ts'
import type { Backup } from '../../../src/state/backups/backup.ts'
import { call, ensure, nodes, targetOf } from '../../e2e/support/client.ts'
import { votersOf } from '../../e2e/support/expectations.ts'
import { askJson, mustRun } from '../../e2e/support/holdfast.ts'
import { cloud, follower, inside, inventory } from '../../e2e/support/machines.ts'
import { clusterName } from '../../e2e/support/place.ts'
import { worksAfterRestore } from '../../e2e/support/restored.ts'
import { sharedCluster } from '../../e2e/support/state.ts'
import { eventually } from '../../e2e/support/wait.ts'

const limitMs = 590_000
const timeout = 1_200_000
const configMaps = '/api/v1/namespaces/default/configmaps'
const write = (name: string) =>
  eventually(name, 30_000, () => ensure(targetOf(clusterName), configMaps, { metadata: { name } }))
const statusOf = async (name: string) =>
  (await call(targetOf(clusterName), 'GET', `${configMaps}/${name}`)).status
const scale = (...words: string[]) => mustRun(['scale', 'cluster', clusterName, ...words, '--yes'], limitMs)
const backUp = async () => (await askJson<Backup[]>(['backup', 'create', clusterName]))[0]
const restore = ({ id }: Backup) => mustRun(['etcd', 'restore', id, '--name', clusterName, '--yes'], limitMs)

async function nodesAreMachines(): Promise<void> {
  const ids = (await inventory()).machines.map(({ id }) => id)
  expect((await nodes(targetOf(clusterName))).map(({ metadata }) => metadata.name).sort()).toEqual(ids.sort())
}

beforeAll(async () => {
  await sharedCluster()
})

test('the survivor is a follower that lags: `recover` keeps what it has', async () => {
  const survivor = await follower()
  const { machines, volumes } = await inventory()
  await write('replicated')
  await sleep(1_000)
  const cut = 'add table inet lag; add chain inet lag in { type filter hook input priority -10; }'
  await inside(
    survivor,
    `nft '${cut}; add rule inet lag in tcp dport 2380 drop; add rule inet lag in tcp sport 2380 drop'`,
  )
  await write('not-replicated')
  for (const { id } of machines.filter(({ role, id }) => role === 'master' && id !== survivor.id)) {
    await cloud().power(id, 'kill')
    await loseVolumes(
      cloud(),
      clusterName,
      volumes.filter(({ attachedTo }) => attachedTo === id),
      silent,
    )
  }
  await inside(survivor, 'nft delete table inet lag')

  await mustRun(['recover', clusterName, '--yes'], limitMs)

  expect([await statusOf('replicated'), await statusOf('not-replicated')]).toEqual([200, 404])
  await votersOf('main')
  await worksAfterRestore()
})

test('every machine was replaced and a worker added since the backup', { timeout }, async () => {
  const backup = await backUp()
  await scale('--workers', '2')
  await mustRun(['rolling-update', 'cluster', clusterName, '--force', '--yes'], limitMs)

  await restore(backup)

  await worksAfterRestore()
  await nodesAreMachines()
  const configurations = '/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations'
  expect((await call(targetOf(clusterName), 'GET', configurations)).body).not.toContain(
    'holdfast.dev/restore',
  )
})

test('masters were removed since the backup, and then added since another one', { timeout }, async () => {
  const ofThree = await backUp()
  await scale('--masters', '1')
  const ofOne = await backUp()

  await restore(ofThree)

  await worksAfterRestore()
  await nodesAreMachines()
  await scale('--masters', '3')

  await restore(ofOne)

  await votersOf('main')
  await worksAfterRestore()
})
