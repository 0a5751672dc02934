import { beforeAll, expect, test } from 'vitest'
import { get, targetOf } from '../../e2e/support/client.ts'
import { drill, nothingIsLeft, tracesOn } from '../../e2e/support/drills.ts'
import { askJson, startHoldfast } from '../../e2e/support/holdfast.ts'
import { follower } from '../../e2e/support/machines.ts'
import { clusterName } from '../../e2e/support/place.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'
import { eventually } from '../../e2e/support/wait.ts'

/** 00-demo.test.ts and 04-kill-masters.test.ts kill machines. every-drill.test.ts has the other drills. */

beforeAll(() => sharedCluster())

test('the leader is cut off: another member leads, and no client sees stale data', async () => {
  const { timeline, leaderBefore, verdict } = await drill('partition', '--for', '8s')

  expect(timeline.samples.at(-1).leader).not.toBe(leaderBefore)
  expect(timeline.samples.some(({ voters }) => voters?.healthy === 2)).toBe(true)
  expect(verdict.failed).toBeGreaterThan(0)
  await mustBeWell()
})

async function begin(name: string, duration: string) {
  const victim = await follower()
  const words = ['drill', 'run', name, '--name', clusterName, '--on', victim.id, '--for', duration]
  const running = startHoldfast(words, 240_000)
  await eventually('the fault is there', 60_000, async () =>
    expect(await tracesOn(victim)).toMatch(/^(T|table)/m),
  )
  return running
}

async function noNamespaceIsLeft() {
  const { items } = await get(targetOf(clusterName), '/api/v1/namespaces')
  const kept = items.filter(({ metadata }) => !metadata.deletionTimestamp)
  expect(kept.map(({ metadata }) => metadata.name).join()).not.toContain('holdfast-drill-')
}

test('a drill is killed: its fault ends by itself, and `drill stop` removes the rest', async () => {
  const running = await begin('hang-apiserver', '5s')

  running.child.kill('SIGKILL')

  await eventually('the fault ends', 30_000, nothingIsLeft)
  expect(await askJson(['drill', 'stop', clusterName])).toMatchObject({ drill: 'hang-apiserver' })
  await noNamespaceIsLeft()
  expect(await askJson(['drill', 'stop', clusterName])).toEqual({ cluster: clusterName, machines: [] })
  await mustBeWell()
})

test('`drill stop` ends a drill that runs in another process', async () => {
  const running = await begin('partition-one-way', '10m')

  await askJson(['drill', 'stop', clusterName])

  await nothingIsLeft()
  expect((await running.done).code).toBe(130)
  await noNamespaceIsLeft()
  await mustBeWell()
})
