import { beforeAll, describe, expect, test } from 'vitest'
import type { Backup } from '../../../src/state/backups/backup.ts'
import { call, ensure, get, type Target, targetOf } from '../../e2e/support/client.ts'
import { nothingLost, nothingStale, votersOf } from '../../e2e/support/expectations.ts'
import { askJson, holdfast, startHoldfast } from '../../e2e/support/holdfast.ts'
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
  /Find the surviving data/,
  /Pause the masters/,
  /Prepare etcd main/,
  /Activate the new data/,
  /Resume the agents/,
  /Wait for the cluster/,
]

/** Kills the command when a step begins. */
async function killAt(step: RegExp, words: readonly string[]): Promise<void> {
  const running = startHoldfast(words, 280_000)
  running.onLine((line) => {
    if (step.test(line)) running.child.kill('SIGKILL')
  })
  expect((await running.done).code).toBeNull()
}

describe.each(steps)('killed at the step %s, the same command completes', (step) => {
  test('a recovery, and no acknowledged write is lost', async () => {
    await mustBeWell()
    const kept = await loseQuorum(target)
    const words = ['recover', clusterName, '--yes']

    await killAt(step, words)
    const again = await holdfast(words, 280_000)

    expect(again.code, again.err).toBe(0)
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
    const taken = await askJson<Backup[]>(['etcd', 'backup', 'now', clusterName])
    await write('after')
    const { id } = defined(
      taken.find(({ etcd }) => etcd === 'main'),
      'backup of main',
    )
    const words = ['etcd', 'restore', id, '--name', clusterName, '--yes']

    await killAt(step, words)
    const again = await holdfast(words, 280_000)

    expect(again.code, again.err).toBe(0)
    await mustBeWell()
    await get(target, `${configMaps}/before`)
    expect((await call(target, 'GET', `${configMaps}/after`)).status).toBe(404)
    await votersOf('main')
    await nothingStale(target)
  })
})
