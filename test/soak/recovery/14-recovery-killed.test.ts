import { beforeAll, describe, expect, test } from 'vitest'
import type { Backup } from '../../../src/state/backups/backup.ts'
import { call, ensure, get, type Target, targetOf } from '../../e2e/support/client.ts'
import { nothingLost, nothingStale, votersOf } from '../../e2e/support/expectations.ts'
import { askJson, killAt, mustRun } from '../../e2e/support/holdfast.ts'
import { loseQuorum } from '../../e2e/support/lost-quorum.ts'
import { clusterName } from '../../e2e/support/place.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'
import { defined } from '../../e2e/support/wait.ts'

let target: Target

beforeAll(async () => {
  await sharedCluster()
  target = targetOf(clusterName)
})

/** Both commands have these steps, in this order. */
const steps = [
  'Find the surviving data',
  'Pause the masters',
  'Prepare etcd main',
  'Activate the new data',
  'Resume the agents',
  'Wait for the cluster',
]

/** Kills the command as each step begins, and then lets it finish. */
async function killAtEachStep(words: readonly string[]): Promise<void> {
  for (const step of steps) await killAt(words, step, 280_000)
  await mustRun(words, 280_000)
}

describe('killed at each step, the same command completes', () => {
  test('a recovery, and no acknowledged write is lost', async () => {
    await mustBeWell()
    const kept = await loseQuorum(target)
    const words = ['recover', clusterName, '--yes']

    await killAtEachStep(words)

    await mustBeWell()
    nothingLost(await kept.stop(), 30)
    for (const etcd of ['main', 'events'] as const) await votersOf(etcd)
    await nothingStale(target)
  })

  test('a restored backup', async () => {
    const configMaps = '/api/v1/namespaces/default/configmaps'
    const write = (name: string) =>
      ensure(target, configMaps, { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name } })
    await write('before')
    const taken = await askJson<Backup[]>(['backup', 'create', clusterName])
    await write('after')
    const { id } = defined(
      taken.find(({ etcd }) => etcd === 'main'),
      'backup of main',
    )
    const words = ['etcd', 'restore', id, '--name', clusterName, '--yes']

    await killAtEachStep(words)

    await mustBeWell()
    await get(target, `${configMaps}/before`)
    expect((await call(target, 'GET', `${configMaps}/after`)).status).toBe(404)
    await votersOf('main')
    await nothingStale(target)
  })
})
