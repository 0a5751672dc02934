import { beforeAll, expect, test } from 'vitest'
import { type Target, targetOf } from '../../e2e/support/client.ts'
import { inTime, nothingLost, nothingStale, votersOf } from '../../e2e/support/expectations.ts'
import { mustRun } from '../../e2e/support/holdfast.ts'
import { idsOf, inventory } from '../../e2e/support/machines.ts'
import { clusterName } from '../../e2e/support/place.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'
import { startWriter } from '../../e2e/support/writer.ts'

let target: Target

beforeAll(async () => {
  await sharedCluster()
  target = targetOf(clusterName)
})

test('three masters become one and three again, while a client writes', async () => {
  const writer = await startWriter(target)

  await mustRun(['scale', 'cluster', clusterName, '--masters', '1', '--yes'])
  expect(await idsOf('master')).toHaveLength(1)
  expect((await inventory()).volumes).toHaveLength(2)
  await nothingStale(target)
  await mustRun(['scale', 'cluster', clusterName, '--masters', '3', '--yes'])

  const writes = await writer.stop()
  console.log(`three, one, three masters: ${JSON.stringify({ ...writes, lost: writes.lost.length })}`)
  nothingLost(writes, 100)
  inTime(writes.longestGapMs, 1_500)
  for (const etcd of ['main', 'events'] as const) await votersOf(etcd)
  await mustBeWell()
})
