import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { userSettingsOf } from '../../src/kube/succession/user-settings.ts'
import { actOn } from '../../src/operations/cluster/act.ts'
import { applyCluster } from '../../src/operations/cluster/apply.ts'
import { createCluster } from '../../src/operations/cluster/create.ts'
import { openCluster } from '../../src/operations/operation.ts'
import { clusterWithNodes } from './replaced-nodes.ts'
import { declare } from './support.ts'

let world: Awaited<ReturnType<typeof clusterWithNodes>>

const taintFor = (value: string) => ({ key: 'dedicated', value, effect: 'NoSchedule' })
const given = (use: string) => ({ metadata: { labels: { use } }, spec: { taints: [taintFor(use)] } })
/** The value of its label and of its taint. */
const useOf = (id: string) => {
  const { metadata, spec } = world.nodeOf(id)
  return [metadata.labels.use, ...(spec.taints ?? []).map(({ value }) => value)].join(' ')
}
const replace = (machine: string, shrink = false) => ({
  action: 'replace-machine',
  where: machine,
  reason: '',
  role: 'node',
  group: 'nodes',
  machine,
  ...(shrink && { shrink }),
})

/** Runs some steps of a plan together. */
async function run(steps, batch = steps, more = {}) {
  const { operation } = world
  const at = {
    operation: { ...operation, deletesData: true },
    cluster: await openCluster(operation, 'try'),
    steps,
    ...more,
  }
  await Promise.all(batch.map((step) => actOn(at, step)))
}

beforeEach(async () => {
  world = await clusterWithNodes()
  await createCluster(world.operation, declare({ nodeCount: 2 }))
  await applyCluster(world.operation, 'try')
  world.join('old-a', given('edge'))
  world.join('old-b', given('db'), { zone: 'b' })
})
afterEach(() => world.close())

test('only what users set counts as theirs', () => {
  const owned = (manager: string, ...keys: string[]) => ({
    manager,
    fieldsV1: { 'f:metadata': { 'f:labels': Object.fromEntries(keys.map((key) => [`f:${key}`, {}])) } },
  })
  const own = ['disk', 'node-role.kubernetes.io/edge', 'topology.rook.io/rack', 'team']
  const others = [
    ...['dropped', 'overwritten', 'declared', 'nvidia.com/gpu.present', 'kubernetes.io/arch'],
    ...['topology.ebs.csi.aws.com/zone', 'feature.node.kubernetes.io/cpu-AVX', 'holdfast.dev/group'],
  ]
  const taints = [
    ...['dedicated', 'former', 'node.kubernetes.io/unreachable', 'node-role.kubernetes.io/control-plane'],
    ...['node.cilium.io/agent-not-ready', 'DeletionCandidateOfClusterAutoscaler', 'karpenter.sh/disrupted'],
  ].map((key) => ({ key, effect: 'NoSchedule' }))
  const metadata = {
    name: 'a',
    labels: { ...Object.fromEntries([...own, ...others].map((key) => [key, 'x'])), 'example.com/node': 'a' },
    annotations: { 'holdfast.dev/declared': 'label:overwritten,taint:former' },
    managedFields: [
      owned('kubelet', 'dropped'),
      owned('gpu-operator', 'nvidia.com/gpu.present'),
      owned('argocd-controller', 'team'),
      owned('kubectl-label', 'disk', 'overwritten'),
    ],
  }

  const found = userSettingsOf({ metadata, spec: { taints } }, { nodeLabels: { declared: 'y' }, taints: [] })

  expect(Object.keys(found.labels)).toEqual(own)
  expect(found.taints).toEqual([taints[0]])
})

describe('a command', () => {
  test('gives each surge machine those of one old node, before that is cordoned', async () => {
    const steps = [replace('old-a'), replace('old-b', true)]
    const atCordon: string[] = []
    world.join('new-1')
    world.hooks.before = (method, path) => {
      if (method === 'PATCH' && path.endsWith('/old-a')) atCordon.push(useOf('new-1'))
    }

    await run(steps, [steps[0]])
    world.join('new-2')
    await run(steps, [steps[1]])

    expect(atCordon).toEqual(['edge edge'])
    expect(['new-1', 'new-2'].map(useOf)).toEqual(['edge edge', 'db db'])
  })

  test('pairs the machines of a batch by zone', async () => {
    world.join('new-1', {}, { zone: 'b' })
    world.join('new-2')

    await run([replace('old-a', true), replace('old-b', true)])

    expect(['new-1', 'new-2'].map(useOf)).toEqual(['db db', 'edge edge'])
  })

  test('leaves a record for the machine of a batch that has no surge machine', async () => {
    world.join('new-1')

    await run([replace('old-a'), replace('old-b', true)])
    world.join('new-2')
    await world.coordinator()()

    expect(['new-1', 'new-2'].map(useOf).sort()).toEqual(['db db', 'edge edge'])
    expect(world.recorded()).toEqual([])
  })

  test('moves them on to the surge machine if the old one died first, and its replacement is removed', async () => {
    world.join('surge')
    world.kill('old-a')
    world.join('excess')
    await world.coordinator()()
    world.cloud.inventory.groups.find(({ name }) => name === 'nodes').size = 3

    await run([replace('old-a', true)])

    expect(world.cloud.inventory.machines.map(({ id }) => useOf(id))).toEqual(['db db', 'edge edge'])
  })

  test('does not take an old node for a surge machine that has not started', async () => {
    await run([replace('old-a', true)], undefined, { broken: ['old-a'] })
    world.join('new-1')
    await world.coordinator()()

    expect(['old-b', 'new-1'].map(useOf)).toEqual(['db db', 'edge edge'])
  })

  test.each([
    ['old-a', 'edge edge'],
    ['old-b', 'db db'],
  ])('that was killed leaves its surge machine to a rerun for %s', async (machine, wanted) => {
    world.join('new-1')
    world.cloud.before = () => Promise.reject(new Error('killed'))
    await expect(run([replace('old-a', true)])).rejects.toThrow('killed')
    world.cloud.before = () => {}

    await run([replace(machine, true)])

    expect(useOf('new-1')).toBe(wanted)
  })

  test('keeps the masters from moving a taint that an older machine had from the spec', async () => {
    const settings = { nodeLabels: { use: 'edge' }, taints: ['dedicated=edge:NoSchedule'] }
    world.cloud.inventory.machines[0].userData = { settings }

    await run([replace('old-a')])
    world.join('new-1')
    await world.coordinator()()

    expect(useOf('new-1')).toBe('')
  })

  test('moves them itself if the masters have an older agent', async () => {
    const { name, userData } = world.cloud.done.flatMap(({ group, userData }) =>
      userData?.role === 'master' ? { name: group.name, userData } : [],
    )[0]
    world.join('master', {}, { group: name, role: 'master', userData: { ...userData, agentSha256: 'old' } })
    world.cloud.before = () => world.join('new-1')

    await run([replace('old-a')])

    expect(useOf('new-1')).toBe('edge edge')
  })

  test('that shrinks a group leaves nothing for a later machine', async () => {
    const group = { name: 'nodes', role: 'node', zones: ['a'], size: 1 }

    await run([{ action: 'set-group', group, removes: ['old-a'] }])
    world.join('later')
    await world.coordinator()()

    expect(useOf('later')).toBe('')
    expect(world.recorded()).toEqual([])
  })

  test('keeps a healthy machine whose replacement cannot be changed', async () => {
    world.join('new-1')
    world.hooks.before = (method, path) => {
      if (method !== 'PATCH' || !path.endsWith('/new-1')) return undefined
      world.stop.abort()
      return 403
    }

    await expect(run([replace('old-a', true)])).rejects.toMatchObject({ code: 'cluster-incomplete' })

    expect(world.cloud.inventory.machines.map(({ id }) => id)).toContain('old-a')
  })
})

describe('when a machine dies', () => {
  test('its replacement gets them from the next coordinator, but keeps what the spec declares', async () => {
    world.kill('old-a')
    await world.coordinator()()
    expect(world.nodeOf('old-a')).toBeUndefined()

    world.join('new-1', { metadata: { labels: { use: 'declared' } } })
    await world.coordinator()()

    expect(['old-b', 'new-1'].map(useOf)).toEqual(['db db', 'declared edge'])
    expect(world.recorded()).toEqual([])
  })

  test('a replacement that joined before the masters noticed gets them, and passes them on', async () => {
    const round = world.coordinator()
    for (const [dead, next] of [
      ['old-a', 'new-1'],
      ['new-1', 'new-2'],
    ]) {
      world.kill(dead)
      world.join(next)
      await round()
    }

    expect(['old-b', 'new-2'].map(useOf)).toEqual(['db db', 'edge edge'])
  })

  test('they wait for the machine that starts in its zone', async () => {
    const round = world.coordinator()
    world.kill('old-a')
    world.launch('new-a')
    world.join('new-b', {}, { zone: 'b' })
    await round()

    world.register('new-a')
    await round()

    expect(['new-a', 'new-b'].map(useOf)).toEqual(['edge edge', ''])
  })

  test('a webhook that rejects the record keeps neither the Node nor the labels back', async () => {
    const round = world.coordinator()
    world.hooks.before = (method) => (method === 'POST' ? 500 : undefined)
    world.kill('old-a')
    await round()
    expect(world.nodeOf('old-a')).toBeUndefined()

    world.join('new-1')
    await round()

    expect(useOf('new-1')).toBe('edge edge')
  })

  test('the record expires only once its group is complete', async () => {
    const later = () => Date.now() + 2 * 3600_000
    world.join('surplus')
    world.kill('old-a')
    await world.coordinator()()
    await world.coordinator(later)()
    expect(world.recorded()).toEqual([])

    world.kill('old-b')
    await world.coordinator()()
    await world.coordinator(later)()

    expect(world.recorded()).toEqual(['old-b'])
  })
})
