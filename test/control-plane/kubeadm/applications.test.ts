import { describe, expect, test } from 'vitest'
import { withTaints } from '../../../src/control-plane/kubeadm/plan/taints.ts'
import { disruptionWarnings } from '../../../src/control-plane/kubeadm/preflight/applications.ts'
import { newNode } from '../../../src/core/plan/host-node.ts'

const hostname = 'kubernetes.io/hostname'
const taint = { key: 'node-role.kubernetes.io/control-plane', effect: 'NoSchedule' }
const ready = { conditions: [{ type: 'Ready', status: 'True' }] }

/** One pod on each of these nodes. */
const pods = (name: string, on: string, spec = {}, kind = 'ReplicaSet') =>
  [...on].map((nodeName, index) => ({
    kind: 'pods',
    metadata: {
      name: `${name}-${index}`,
      namespace: 'shop',
      labels: { app: name },
      ownerReferences: kind ? [{ kind, name }] : [],
    },
    spec: { nodeName, containers: [{ name }], ...spec },
    status: ready,
  }))

const apart = (app: string) => ({
  affinity: {
    podAntiAffinity: {
      requiredDuringSchedulingIgnoredDuringExecution: [
        { topologyKey: hostname, labelSelector: { matchLabels: { app } } },
      ],
    },
  },
})
const cpu = (amount: string) => ({ containers: [{ name: 'main', resources: { requests: { cpu: amount } } }] })
const mounting = (claimName: string) => ({
  volumes: [{ name: 'data', persistentVolumeClaim: { claimName } }],
})
const volumeOn = (node: string, name: string) => ({
  kind: 'persistentvolumes',
  spec: {
    claimRef: { namespace: 'shop', name },
    local: { path: '/data' },
    nodeAffinity: {
      required: {
        nodeSelectorTerms: [{ matchExpressions: [{ key: hostname, operator: 'In', values: [node] }] }],
      },
    },
  },
})

const cephPool = (size: number) => ({
  kind: 'cephblockpools',
  metadata: { namespace: 'shop', name: 'data' },
  spec: { replicated: { size } },
})

/** The first node is the master. */
function clusterOf(names: string, objects: readonly { kind: string }[], unreadable = '') {
  const nodes = [...names].map((name, at) => ({
    kind: 'nodes',
    metadata: { name },
    spec: { taints: at === 0 ? [taint] : [] },
    status: { ...ready, allocatable: { cpu: '4' } },
  }))
  const api = {
    tryGet: async () => undefined,
    async each(path: string, onObject) {
      const kind = path.replace(/\?.*/, '').split('/').at(-1)
      if (kind === unreadable) throw new Error('forbidden')
      for (const one of [...nodes, ...objects]) if (one.kind === kind) onObject(one)
    },
  }
  return {
    access: { readApi: (read) => read(api) },
    nodes: [...names].map((name, at) => ({ ...newNode({ name, address: name }), isTainted: at === 0 })),
  }
}

describe('the taint for the new masters b and c', () => {
  const step = { action: 'start-masters', nodes: ['b', 'c'], reason: '' }
  const decide = ({ access, nodes }, isRequested?: boolean) =>
    withTaints(access, { nodes }, [step], { wanted: [...'abc'], isRequested })

  test.each([
    ['no applications', 'abcd', []],
    ['pods that fit elsewhere', 'abcde', pods('web', 'bc', cpu('1'))],
    ['replicas that keep apart, and enough nodes', 'abcdef', pods('db', 'bcd', apart('db'))],
    ['a DaemonSet that tolerates it', 'abcde', pods('logs', 'bcde', { tolerations: [taint] }, 'DaemonSet')],
    ['a volume on a worker that remains', 'abcde', [volumeOn('d', 'data')]],
  ])('is added with %s', async (_, names, objects) => {
    expect(await decide(clusterOf(names, objects))).toMatchObject({ steps: [{ taints: true }], problems: [] })
  })

  test.each([
    ['one remaining worker', 'abcd', pods('web', 'd'), 'one node'],
    ['an application that needs three nodes', 'abcde', pods('db', 'bcd', apart('db')), 'shop/db'],
    [
      'pods that only fit one by one',
      'abcde',
      [...pods('big', 'bc', cpu('3')), ...pods('old', 'd', cpu('3'))],
      'shop/big',
    ],
    ['a DaemonSet that would leave', 'abcde', pods('ingress', 'bcde', {}, 'DaemonSet'), 'shop/ingress'],
    [
      'a pod that selects its node',
      'abcde',
      pods('osd', 'b', { nodeSelector: { [hostname]: 'b' } }),
      'shop/osd',
    ],
    ['a local volume without a pod', 'abcde', [volumeOn('c', 'data')], 'shop/data'],
    [
      'a Longhorn replica',
      'abcde',
      [{ kind: 'replicas', metadata: { name: 'r-1' }, spec: { nodeID: 'b' } }],
      'r-1',
    ],
  ])('is withheld for %s, unless it is requested', async (_, names, objects, named) => {
    const problems = [{ severity: 'warning', message: expect.stringContaining(named) }]

    expect(await decide(clusterOf(names, objects))).toMatchObject({ steps: [{ taints: false }], problems })
    expect(await decide(clusterOf(names, objects), true)).toMatchObject({
      steps: [{ taints: true }],
      problems,
    })
  })

  test('is withheld if the pods cannot be read, or on request', async () => {
    expect((await decide(clusterOf('abcde', [], 'pods'))).steps[0].taints).toBe(false)
    expect((await decide(clusterOf('abcde', []), false)).steps[0].taints).toBe(false)
  })

  test('is not decided again for hosts that have it, or that are spares without it', async () => {
    const cluster = clusterOf('abcde', [])
    const changed = (fields) => ({ ...cluster, nodes: cluster.nodes.map((one) => ({ ...one, ...fields })) })

    expect((await decide(changed({ isTainted: true }))).steps).toEqual([step])
    expect(await decide(changed({ hasSpareManifests: true }))).toMatchObject({
      steps: [{ taints: false }],
      problems: [],
    })
  })
})

describe('a drain', () => {
  const budget = (app: string, minAvailable: number) => ({
    kind: 'poddisruptionbudgets',
    metadata: { name: app, namespace: 'shop' },
    spec: { minAvailable, selector: { matchLabels: { app } } },
  })
  const warnings = async (names: string, objects, disruption) =>
    (await disruptionWarnings(clusterOf(names, objects).access, { until: 'is back', ...disruption })).map(
      ({ message }) => message,
    )

  test.each([
    ['replicas elsewhere', pods('web', 'bc'), []],
    ['both replicas of a StatefulSet', pods('web', 'bb', {}, 'StatefulSet'), []],
    ['one replica', pods('web', 'b'), [/needs to start on another node: shop\/web$/]],
    [
      'a local volume',
      [...pods('db', 'b', mounting('data'), 'StatefulSet'), volumeOn('b', 'data')],
      [/until their node is back.*shop\/db \(.*volume\)/],
    ],
    ['a budget without slack', [...pods('web', 'b'), budget('web', 1)], [/drain waits.*shop\/web$/]],
    [
      "Rook's budget without slack",
      [...pods('rook-ceph-osd', 'bc'), budget('rook-ceph-osd', 2)],
      [/Ceph daemons have recovered: shop\/rook-ceph-osd$/],
    ],
    [
      'the only copy in a Ceph pool',
      [...pods('rook-ceph-osd', 'bcd'), budget('rook-ceph-osd', 2), cephPool(1)],
      [/until their node is back.*shop\/rook-ceph-osd \(a pool/],
    ],
    ['one of three copies in a Ceph pool', [...pods('rook-ceph-osd', 'bcd'), cephPool(3)], []],
    [
      'one of two Ceph monitors',
      pods('rook-ceph-mon', 'bc'),
      [/until their node is back.*shop\/rook-ceph-mon \(.*quorum/],
    ],
    ['one of three Ceph monitors', pods('rook-ceph-mon', 'bcd'), []],
    ['a budget with slack', [...pods('web', 'bb'), budget('web', 1)], []],
    ['a bare pod', pods('debug', 'b', {}, ''), [/no controller replaces: shop\/debug-0$/]],
    [
      'an emptyDir',
      pods('cache', 'bc', { volumes: [{ name: 'data', emptyDir: {} }] }),
      [/emptyDir.*: shop\/cache-0$/],
    ],
  ])('of a node with %s', async (_, objects, expected) => {
    expect(await warnings('abcd', objects, { drained: [['b']] })).toEqual(
      expected.map((one) => expect.stringMatching(one)),
    )
  })

  test.each([
    ['three workers in turn', 'abcd', [['b'], ['c'], ['d']], 0],
    ['both of its nodes together', 'abcd', [['b', 'c']], 1],
    ['the only two workers in turn', 'abc', [['b'], ['c']], 1],
  ])('of %s, for two replicas without a budget', async (_, names, drained, count) => {
    expect(await warnings(names, pods('web', 'bc'), { drained })).toHaveLength(count)
  })

  test('that removes the last suitable node stops an application for good', async () => {
    expect(await warnings('ab', pods('web', 'b'), { drained: [['b']], until: undefined })).toEqual([
      expect.stringMatching(/stay down: shop\/web/),
    ])
  })

  test('is not needed for an old kubelet to interrupt a Service', async () => {
    const probed = { containers: [{ name: 'main', readinessProbe: {} }] }
    const objects = [...pods('one', 'b', probed), ...pods('two', 'bc', probed), ...pods('unprobed', 'b')]

    expect(await warnings('abc', objects, { drained: [], restarted: ['b', 'c'] })).toEqual([
      expect.stringMatching(/: shop\/one$/),
    ])
  })
})
