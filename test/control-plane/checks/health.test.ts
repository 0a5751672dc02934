import { expect, test } from 'vitest'
import { observeHealth } from '../../../src/control-plane/checks/health.ts'
import { nothingUnfinished } from '../../../src/control-plane/checks/unfinished.ts'
import { contextOf, healthy, type Seen } from './support.ts'

/** The broken machines after this change, and whether they are down. */
async function brokenBy(change: (seen: Seen) => void): Promise<Record<string, boolean>> {
  const seen = healthy()
  change(seen)
  const { machines } = await observeHealth(contextOf(seen))
  return Object.fromEntries(
    machines.flatMap(({ id, fault, isDown }) => (fault ? [[id, isDown === true]] : [])),
  )
}

const silence = (seen: Seen, etcd: 'main' | 'events', change: object = { status: undefined }) =>
  Object.assign(seen[etcd].statuses[2] ?? {}, { serves: false, ...change })

test('a failing check is blamed on the machine that it names', async () => {
  expect(await brokenBy(() => {})).toEqual({})
  expect(await brokenBy((seen) => seen.nodes.pop())).toEqual({ 'nodes-1': true })
  expect(await brokenBy((seen) => Object.assign(seen.silentKubelets, { 'nodes-1': 'timed out' }))).toEqual({
    'nodes-1': false,
  })
  expect(await brokenBy((seen) => Object.assign(seen.silentApiservers, { 'master-b-1': 'refused' }))).toEqual(
    { 'master-b-1': false },
  )
  expect(await brokenBy((seen) => Object.assign(seen, { coredns: undefined }))).toEqual({})
})

test('a master is down only if neither of its members works', async () => {
  expect(await brokenBy((seen) => silence(seen, 'events'))).toEqual({ 'master-c-1': false })
  expect(await brokenBy((seen) => [silence(seen, 'main', {}), silence(seen, 'events')])).toEqual({
    'master-c-1': true,
  })
})

test('without the API no worker counts as down, and an alarm of etcd is noticed', async () => {
  const seen = healthy()
  Object.assign(seen.main.statuses[0]?.status ?? {}, { errors: ['memberID:1 alarm:NOSPACE '] })

  const health = await observeHealth({
    ...contextOf(seen),
    nodes: () => Promise.reject(new Error('timed out')),
  })

  expect(health).toMatchObject({ apiError: 'timed out', etcd: { main: { voters: 3, alarm: 'NOSPACE' } } })
  expect(health.machines.filter(({ isDown }) => isDown)).toEqual([])
})

test('validate warns of Holdfast’s cordons and surplus machines, but not of the user’s cordons', async () => {
  const seen = healthy()
  const node = Object.assign(seen.nodes[3] ?? {}, { spec: { unschedulable: true } })
  expect(await nothingUnfinished.run(contextOf(seen))).not.toHaveProperty('note')

  Object.assign(node.metadata ?? {}, {
    annotations: { 'holdfast.dev/cordoned': '' },
    managedFields: [{ manager: 'holdfast-drain', fieldsV1: { 'f:spec': { 'f:unschedulable': {} } } }],
  })
  seen.inventory.groups = [{ name: 'nodes', role: 'node', zones: ['a'], size: 2 }]

  expect(await nothingUnfinished.run(contextOf(seen))).toMatchObject({
    ok: true,
    note: 'warning',
    reason: expect.stringMatching(/cordoned nodes-1; group nodes has 1 more/),
  })
})
