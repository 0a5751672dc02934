import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { Problem } from '../../src/base/errors.ts'
import { machineHeadings, machineRow, notesOnMachines } from '../../src/cli/machine-row.ts'
import { renderTable } from '../../src/cli/print.ts'
import type { Machine } from '../../src/core/inventory.ts'
import { createCluster } from '../../src/operations/cluster/create.ts'
import { listClusters, listMachines } from '../../src/operations/cluster/lists.ts'
import { findMachine } from '../../src/operations/machines/machines.ts'
import type { Operation } from '../../src/operations/operation.ts'
import { openCluster } from '../../src/operations/operation.ts'
import { openFileStore } from '../../src/state/store/file.ts'
import { keys } from '../../src/state/store/keys.ts'
import { declare, type TestOperation, testOperation } from './support.ts'

let setup: TestOperation
let operation: Operation
let folder: string
beforeEach(async () => {
  setup = testOperation()
  folder = join(setup.operation.home.dir, 'store')
  operation = { ...setup.operation, store: openFileStore(folder) }
  for (const name of ['bad', 'good']) await createCluster(operation, declare({ name }))
})
afterEach(() => setup.remove())

const damage = (cluster: string) => writeFileSync(join(folder, keys.clusterSpec(cluster)), 'x')
const garble = (cluster: string) => operation.store.put(keys.clusterSpec(cluster), 'kind: [Cluster\n')
const namesOf = (found: Awaited<ReturnType<typeof listClusters>>) =>
  found.map(({ cluster }) => cluster.metadata.name)

test.each([
  ['that is no record', damage, /cluster\.yaml is corrupt/, /from a backup/],
  ['that is no declaration', garble, /for bad .*has errors/, /`holdfast get cluster bad`/],
])('a file %s leaves its cluster out of the list, with a warning', async (_, spoil, message, remedy) => {
  await spoil('bad')
  const leftOut: Problem[] = []

  const found = await listClusters(operation.store, undefined, (problem) => leftOut.push(problem))

  expect(namesOf(found)).toEqual(['good'])
  expect(leftOut).toEqual([
    {
      severity: 'warning',
      path: 'bad',
      message: expect.stringMatching(message),
      remedy: expect.stringMatching(remedy),
    },
  ])
})

test('where no cluster can be read, or the one that is named cannot, it is an error', async () => {
  damage('bad')
  const leftOut: Problem[] = []
  const list = (name?: string) => listClusters(operation.store, name, (problem) => leftOut.push(problem))

  await expect(list('bad')).rejects.toMatchObject({ code: 'store-corrupt' })
  damage('good')
  await expect(list()).rejects.toMatchObject({ code: 'store-corrupt' })
  expect(leftOut).toEqual([])
})

test('a corrupt cluster hides no machine of another one', async () => {
  damage('bad')
  setup.cloud.inventory.machines = [{ id: 'master-a-1' } as Machine]

  expect(await findMachine(operation, 'master-a-1')).toMatchObject({
    cluster: 'good',
    machine: { id: 'master-a-1' },
  })
})

test('a machine that is found nowhere may be the corrupt cluster’s', async () => {
  damage('bad')

  await expect(findMachine(operation, 'master-a-1')).rejects.toMatchObject({ code: 'store-corrupt' })
  await expect(findMachine(operation, 'master-a-1', 'good')).rejects.toMatchObject({
    code: 'machine-not-found',
  })
})

test('machines are listed with what they wait for, where they have said so', async () => {
  setup.cloud.inventory.machines = ['master-a-1', 'master-b-1'].map((id) => ({ id }) as Machine)
  const at = '2030-01-01T12:00:00.000Z'
  const waiting = { 'etcd main': 'wait: the disk is empty' }
  await operation.store.put('good/machines/master-b-1.json', JSON.stringify({ at, waiting }))

  const listed = await listMachines(operation, await openCluster(operation, 'good'))

  expect(listed).toEqual([
    { id: 'master-a-1' },
    { id: 'master-b-1', heartbeat: { machine: 'master-b-1', at, waiting } },
  ])
})

test('the table of machines has 80 columns at most, their age, and below it what one waits for', () => {
  const at = '2030-01-01T12:00:00.000Z'
  const machine: Machine = {
    id: 'master-a-x7k2p',
    group: 'master-a',
    role: 'master',
    zone: 'zone-a',
    address: '10.213.100.200',
    state: 'starting',
    bootedAt: at,
  }
  const heartbeat = { machine: machine.id, at, waiting: { 'etcd main': 'the disk is empty' } }

  const machines = [machine, { ...machine, id: 'nodes-9q1zz', heartbeat }]
  const nowMs = Date.parse(at) + 300_000

  const table = renderTable(
    machineHeadings,
    machines.map((one) => machineRow(one, nowMs)),
  )

  expect(Math.max(...table.split('\n').map((line) => line.length))).toBeLessThanOrEqual(80)
  expect(table).toMatch(/ starting +5 min$/m)
  expect(notesOnMachines(machines, nowMs)).toBe(
    'nodes-9q1zz is waiting for etcd main: the disk is empty (5 min ago)\n',
  )
})

test('a host that does not respond has no age', () => {
  const silent = { id: 'a', role: 'master', state: 'stopped', bootedAt: new Date(0).toISOString() }

  expect(machineRow(silent, Date.now()).at(-1)).toBe('-')
})

test('an existing host is listed with its declared zone, and a spare as a spare', async () => {
  const machine = (id, group) => ({ id, group, role: 'node', zone: 'hosts', bootedAt: '' })
  const machines = [machine('host-c', 'nodes'), machine('host-d', 'spares')]
  const hosts = [{ name: 'host-c' }, { name: 'host-d', zone: 'rack-2' }]
  const cluster = {
    name: 'good',
    declaration: { cluster: { spec: { hosts } } },
    cloud: { observe: async () => ({ machines }) },
    provider: {},
  }

  const listed = await listMachines(operation, cluster)

  expect(listed.map((one) => machineRow(one, 0).slice(0, 3))).toEqual([
    ['host-c', 'node', 'hosts'],
    ['host-d', 'spare', 'rack-2'],
  ])
})
