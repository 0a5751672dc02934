import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { userDataFor } from '../../src/core/plan/machine-settings.ts'
import { replacementZones } from '../../src/core/plan/replacement-zones.ts'
import * as reading from '../../src/kube/scheduling/read.ts'
import { applyCluster } from '../../src/operations/cluster/apply.ts'
import { changeCluster } from '../../src/operations/cluster/change.ts'
import { createCluster } from '../../src/operations/cluster/create.ts'
import { predictReplacements } from '../../src/operations/cluster/predict.ts'
import * as preparing from '../../src/operations/cluster/prepare.ts'
import { openCluster } from '../../src/operations/operation.ts'
import { clusterWithNodes, ready } from './replaced-nodes.ts'
import { declare } from './support.ts'

let world: Awaited<ReturnType<typeof clusterWithNodes>>

const withWorkers = (declaration, spec) => ({
  ...declaration,
  groups: declaration.groups.map((one) =>
    one.spec.role === 'node' ? { ...one, spec: { ...one.spec, ...spec } } : one,
  ),
})
const declared = withWorkers(declare({ nodeCount: 2 }), { nodeLabels: { tier: 'web' } })
const workers = declared.groups.find(({ spec }) => spec.role === 'node')
const [zone] = workers.spec.zones

beforeEach(async () => {
  world = await clusterWithNodes()
  await createCluster(world.operation, declared)
  await applyCluster(world.operation, 'try')
  await world.markAsRun()
  world.cloud.done.length = 0
  const userData = userDataFor(declared, workers, 'a'.repeat(64))
  const status = { allocatable: { cpu: '2', memory: '8Gi' } }
  world.join('one', { metadata: { labels: { tier: 'web', edge: 'yes' } }, status }, { zone, userData })
  world.join('two', { metadata: { labels: { tier: 'web' } }, status }, { zone, userData })
  world.cloud.machineType = async (_, name = 'large') => ({
    name,
    architecture: 'amd64',
    cpus: 2,
    memoryBytes: (name === 'large' ? 8 : 2) * 1024 ** 3,
  })
})
afterEach(() => {
  vi.restoreAllMocks()
  return world.close()
})

function deploy(spec: object, metadata = {}) {
  const named = { namespace: 'shop', name: 'web' }
  world.put('/apis/apps/v1/deployments/web', { metadata: { ...named, ...metadata }, spec: { replicas: 1 } })
  const ownerReferences = [{ kind: 'ReplicaSet', name: 'web-1', controller: true }]
  world.put('/api/v1/pods/web', {
    metadata: { ...named, labels: { 'pod-template-hash': '1' }, ownerReferences },
    spec: { nodeName: 'one', containers: [], ...spec },
    status: ready,
  })
}

async function predict({ spec = {}, machines = ['one', 'two'], health = undefined, groups = [] } = {}) {
  const { operation, cloud } = world
  const steps = machines.map((machine) => ({ action: 'replace-machine', group: 'nodes', machine }))
  const changed = withWorkers(declared, spec)
  const declaration = { ...changed, groups: [...changed.groups, ...groups] }
  const planned = { declaration, inventory: cloud.inventory, steps, health }
  const { problems, notes } = await predictReplacements(
    operation,
    await openCluster(operation, 'try'),
    planned,
  )
  return [...problems.map(({ severity, message }) => `${severity}: ${message}`), ...notes].filter(
    (line) => !line.startsWith('The replacement of'),
  )
}

const pinned = { nodeSelector: { 'kubernetes.io/hostname': 'one' } }
const large = { containers: [{ resources: { requests: { memory: '4Gi' } } }] }
const inVolume = (key: string, value: string) => {
  const nodeSelectorTerms = [{ matchExpressions: [{ key, operator: 'In', values: [value] }] }]
  const spec = {
    claimRef: { namespace: 'shop', name: 'data' },
    nodeAffinity: { required: { nodeSelectorTerms } },
  }
  world.put('/api/v1/persistentvolumes/data', { metadata: { name: 'data' }, spec })
  return { volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }] }
}

test.each([
  ['a host name', () => pinned, {}, 'kubernetes.io/hostname'],
  ['a dropped label', () => ({ nodeSelector: { tier: 'web' } }), { nodeLabels: {} }, 'tier=web'],
  ['a new taint', () => ({}), { taints: ['gpu:NoSchedule'] }, 'gpu:NoSchedule'],
  ['a smaller type', () => large, { machineType: 'small' }, 'memory'],
  ['another zone', () => inVolume('topology.kubernetes.io/zone', zone), { zones: ['far'] }, 'starts in far'],
])('%s is an error', async (_, pod, spec, cause) => {
  deploy(pod())

  expect(await predict({ spec })).toEqual([
    expect.stringMatching(`^error: Deployment shop/web .* one, .*${cause}`),
  ])
})

test('a pod that selects a label of the user or the spec, and fits, is not mentioned', async () => {
  deploy({ ...large, nodeSelector: { edge: 'yes', tier: 'web' } })

  expect(await predict()).toEqual([])
})

test('a pod that another node or a new group can take is no problem', async () => {
  const spec = { nodeLabels: {} }
  deploy({ nodeSelector: { tier: 'web' } })
  const moves = [expect.stringContaining('moves to another node')]

  expect(await predict({ spec, machines: ['one'] })).toEqual(moves)
  expect(await predict({ spec, groups: [{ ...workers, metadata: { name: 'web' } }] })).toEqual([
    expect.not.stringMatching(/^error/),
  ])
})

test.each([
  [
    'accepts the outage',
    () => deploy(pinned, { annotations: { 'holdfast.dev/accept-outage': 'any' } }),
    /^Dep/,
  ],
  ['has an operator', () => deploy(pinned, { ownerReferences: [{ kind: 'Database' }] }), /^warning/],
  ['loses its volume', () => deploy(inVolume('kubernetes.io/hostname', 'one')), /^warning/],
])('a workload that %s does not stop the plan', async (_, create, line) => {
  create()

  expect(await predict()).toEqual([expect.stringMatching(line)])
})

test('an unhealthy machine is replaced anyway', async () => {
  deploy(pinned)

  const health = { machines: [{ id: 'one', problem: 'its disk is full' }] }

  expect(await predict({ health })).toEqual([expect.stringMatching(/^warning: Deployment shop\/web/)])
})

test('what cannot be read is named', async () => {
  world.hooks.before = (_, path) => (path.endsWith('/persistentvolumes') ? 403 : undefined)

  expect(await predict()).toEqual([expect.stringMatching(/^warning: .*not checked.*PersistentVolumes/)])
})

test('the plan lists what moves, and a certain outage changes nothing', async () => {
  deploy(pinned)
  const change = (apply: boolean) =>
    changeCluster(world.operation, 'try', (same) => same, {
      apply,
      replace: { machines: ['one'], force: true },
    })

  expect((await change(false)).notes).toEqual([expect.stringMatching(/one gets its label edge=yes\.$/)])
  await expect(change(true)).rejects.toMatchObject({
    problems: expect.arrayContaining([expect.objectContaining({ severity: 'error', path: 'applications' })]),
  })
  expect(world.cloud.done).toEqual([])
})

test.each([
  ['without surge', [{}, {}], 'a b'],
  ['with surge', [{}, { shrink: true }], 'c a'],
  [
    'that the plan chooses',
    [{ spread: { zones: ['b', 'b'], leaving: ['a', 'b'] } }, { shrink: true }],
    'b b',
  ],
])('the zones of replacements %s', (_, more, wanted) => {
  const group = { metadata: { name: 'nodes' }, spec: { size: 2, zones: ['a', 'b', 'c'] } }
  const machines = ['a', 'b'].map((id) => ({ id, zone: id, bootedAt: id, group: 'nodes' }))
  const steps = machines.map(({ id }, at) => ({
    action: 'replace-machine',
    group: 'nodes',
    machine: id,
    ...more[at],
  }))

  expect([...replacementZones(group, machines, steps).values()].join(' ')).toBe(wanted)
})

test('the two plans of a change read the applications once', async () => {
  deploy({})
  const reader = vi.spyOn(reading, 'applicationReader')
  // The second plan ends here.
  vi.spyOn(preparing, 'fetchAssets').mockRejectedValue(new Error('planned'))

  await expect(
    changeCluster(world.operation, 'try', (same) => same, {
      apply: true,
      replace: { machines: ['one'], force: true },
    }),
  ).rejects.toThrow('planned')

  expect(reader).toHaveBeenCalledOnce()
})
