import { expect, test } from 'vitest'
import { restoreFencedHosts } from '../../../../src/control-plane/kubeadm/agent/fencing/fencing-undo.ts'
import { powerCycleProblems } from '../../../../src/control-plane/kubeadm/preflight/power-cycles.ts'
import { clusterWithDefaults } from '../../../../src/spec/defaults.ts'
import { writeCluster } from '../../../../src/spec/write.ts'

const clusterWith = (enabled: boolean, hasPower: boolean) =>
  clusterWithDefaults({
    apiVersion: 'holdfast.dev/v1',
    kind: 'Cluster',
    metadata: { name: 'farm' },
    spec: {
      hosts: [
        { name: 'm1', address: '10.0.0.1', role: 'master' },
        {
          name: 'w1',
          address: '10.0.0.2',
          role: 'node',
          ...(hasPower && { power: { agent: 'fence_test', options: { plug: 'w1' } } }),
        },
      ],
      repair: { enabled },
    },
  })
const [fenced, disabled, unpowered] = [
  clusterWith(true, true),
  clusterWith(false, true),
  clusterWith(true, false),
]

test.each([
  ['disabling healing', 'stopping', ['w1'], fenced, disabled, ['m1']],
  ['removing power', 'starting', ['w1'], fenced, unpowered, ['m1']],
  ['disabling healing', 'recovered', [], fenced, disabled, ['m1']],
  ['disabling healing once the host answers', 'starting', [], fenced, disabled, ['m1', 'w1']],
  ['another change', 'stopping', [], fenced, fenced, ['m1']],
  ['a change while healing is disabled', 'stopping', [], disabled, disabled, ['m1']],
])('%s in the phase %s is refused for %j', async (_, phase, refused, running, cluster, reachable) => {
  const value = JSON.stringify({ version: 1, writer: 'm1', hosts: { w1: { phase, restarts: 1 } } })
  const settings = { declaration: writeCluster(running) }

  const problems = await powerCycleProblems(
    { etcd: async () => ({ clients: { of: () => ({ get: async () => ({ value }) }) } }) } as never,
    cluster,
    {
      observed: { etcd: { statuses: [{ serves: true }] } },
      facts: new Map(reachable.map((name) => [name, { settings }])),
    } as never,
  )

  expect(problems).toMatchObject(refused.map((path) => ({ severity: 'error', path })))
})

test('without healing, a fenced host loses only the taint that Holdfast added, once it reports', async () => {
  const taint = (value: string) => ({ key: 'node.kubernetes.io/out-of-service', value, effect: 'NoExecute' })
  const nodeWith = (name: string, status: string, value: string) => ({
    metadata: { name },
    spec: { taints: [taint(value)] },
    status: { conditions: [{ type: 'Ready', status }] },
  })
  const nodes = [
    nodeWith('back', 'True', 'holdfast'),
    nodeWith('away', 'Unknown', 'holdfast'),
    nodeWith('theirs', 'True', 'nodeshutdown'),
  ]
  const at = (path: string) => nodes.find(({ metadata }) => path.endsWith(`/${metadata.name}`))
  const api = {
    get: async (path: string) => at(path) ?? Promise.reject(new Error('not found')),
    patch: async (path: string, { spec }) => Object.assign(at(path), { spec }),
  }
  const entry = { phase: 'started', restarts: 1 }
  const hosts = { deleted: entry, back: entry, away: entry, theirs: entry }
  const etcd = { get: async () => ({ value: JSON.stringify({ version: 1, writer: 'm1', hosts }) }) }

  await restoreFencedHosts(etcd as never, { api: async () => api, recordEvent() {} } as never)

  expect(nodes.map(({ spec }) => spec.taints.length)).toEqual([0, 1, 1])
})
