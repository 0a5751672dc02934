import { beforeAll, expect, test } from 'vitest'
import type { Backup } from '../../src/state/backups/backup.ts'
import { type Target, targetOf } from './support/client.ts'
import { nothingLost, nothingStale, votersOf } from './support/expectations.ts'
import { askJson, holdfast, mustRun } from './support/holdfast.ts'
import { loseQuorum } from './support/lost-quorum.ts'
import { clusterName } from './support/place.ts'
import { mustBeWell, sharedCluster } from './support/state.ts'
import { defined, eventually } from './support/wait.ts'

let target: Target

beforeAll(async () => {
  await sharedCluster()
  target = targetOf(clusterName)
})

test('masters back up etcd by themselves', async () => {
  await eventually('an automatic backup', 300_000, async () => {
    const found = await askJson<Backup[]>(['backup', 'list', clusterName])
    expect(new Set(found.flatMap(({ etcd, manual }) => (manual ? [] : [etcd]))).size).toBe(2)
  })
})

test('a backup of both etcd clusters is taken and verified', async () => {
  const taken = await askJson<Backup[]>(['backup', 'create', clusterName])
  const backups = await askJson<Backup[]>(['backup', 'list', clusterName])

  expect(taken.map(({ etcd }) => etcd)).toEqual(['main', 'events'])
  for (const backup of taken) expect(backups).toContainEqual(backup)
  expect(defined(taken[0], 'backup').keys).toBeGreaterThan(100)
})

test('while there is a quorum, nothing is recovered', async () => {
  const ran = await holdfast(['recover', clusterName, '--yes'])

  expect(ran.code).toBe(2)
  expect(ran.err).toContain('needs no recovery')
})

test('two of three masters are lost with their volumes at once: no write that was acknowledged is lost', async () => {
  await mustBeWell()
  const kept = await loseQuorum(target)

  await mustRun(['recover', clusterName, '--yes'], 280_000)

  nothingLost(await kept.stop(), 30)
  for (const etcd of ['main', 'events'] as const) await votersOf(etcd)
  await nothingStale(target)
  await mustBeWell()
})
