import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { askJson, holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { homeFolder } from '../../e2e/support/place.ts'
import { loadProbe } from '../../e2e/support/probe.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { appObjects } from '../../features/fleet/app.ts'
import { apply, appNamed, deleteShop, east, hub, oneMachine, podsOn, west, works } from '../fleet/support.ts'

const minutes = 60_000
const podsOfDb = async () =>
  (await Promise.all([east, west].map((member) => podsOn(member, 'db')))).map((pods) =>
    pods.map(({ name }) => name),
  )

beforeAll(async () => {
  await mustRun(['fleet', 'up', 'shop', ...oneMachine], 30 * minutes)
  for (const member of [east, west]) await loadProbe(member)
  const { code, out, err } = await apply('db', appObjects('db'), '--clusters', '1', '--expose', 'db:80')
  console.log(out)
  expect(code, err).toBe(0)
}, 35 * minutes)

afterAll(deleteShop)

test('an application with a PVC waits for its member, and the drill sees it come back', async () => {
  const drill = ['drill', 'run', 'kill-cluster', '--on', east, '--for', '30s']
  const pods = await podsOfDb()
  expect(await appNamed('db')).toMatchObject({ pinnedTo: [east] })
  expect(await holdfast(drill)).toMatchObject({ code: 1, err: expect.stringContaining('would be down') })

  console.log(await mustRun([...drill, '--force'], 8 * minutes))

  expect(await podsOfDb()).toEqual(pods)
})

test('a drain moves it only with the flag', async () => {
  const drain = ['fleet', 'drain', 'shop', east]
  expect(await holdfast(drain)).toMatchObject({ code: 2, err: expect.stringContaining('the PVC db/db') })

  console.log(await mustRun([...drain, '--leave-data-behind'], 6 * minutes))

  await eventually('it has moved', minutes, async () =>
    expect(await podsOfDb()).toEqual([[], [expect.any(String)]]),
  )
})

test('a restore of the hub brings the fleet into a state store that has lost it', async () => {
  const [fleets, pods] = [await askJson(['fleet', 'list']), await podsOfDb()]
  const backups = await askJson(['backup', 'create', hub])
  const { id } = backups.find(({ etcd }) => etcd === 'main')
  rmSync(join(homeFolder, 'store', 'fleet_shop'), { recursive: true })

  await mustRun(['etcd', 'restore', id, '--name', hub, '--no-backup', '--yes'], 6 * minutes)

  expect(await askJson(['fleet', 'list'])).toEqual(fleets)
  console.log(await mustRun(['fleet', 'update', 'shop', '--yes'], 6 * minutes))
  await works()
  expect(await podsOfDb()).toEqual(pods)
})
