import { describe, expect, test } from 'vitest'
import { kubernetes } from '../../../src/base/constants.ts'
import { clusterChecks } from '../../../src/control-plane/checks/list.ts'
import { runChecks } from '../../../src/control-plane/checks/run.ts'
import { declare } from '../../operations/support.ts'
import { contextOf, healthy, type Seen } from './support.ts'

const results = (seen: Seen) => runChecks(clusterChecks, contextOf(seen))
/** Names and reasons of the checks that did not pass. */
const missing = async (seen: Seen) =>
  (await results(seen)).filter((result) => !result.ok).map(({ name, reason }) => [name, reason])

describe('a healthy cluster', () => {
  test('passes every check, each with a reason', async () => {
    const all = await results(healthy())

    expect(all.filter((result) => !result.ok)).toEqual([])
    expect(all.map((result) => result.reason)).not.toContain('')
    expect(new Set(all.map((result) => result.name)).size).toBe(all.length)
  })
})

test('without declared workers masters need no taint, and the answer says that they run pods', async () => {
  const seen = healthy()
  seen.declaration = declare({ workers: 0 })
  seen.inventory.machines.pop()
  for (const node of seen.nodes) node.spec = {}

  const masters = (await results(seen)).find(({ name }) => name === 'masters')

  expect(masters).toMatchObject({ ok: true, reason: expect.stringContaining('run your pods') })
})

test('masters take no taint before a worker that is declared later is ready', async () => {
  const seen = healthy()
  for (const node of seen.nodes) node.spec = {}
  seen.nodes.pop()

  expect((await missing(seen)).map(([name]) => name)).toEqual(['workers'])
})

test('what an operator stopped is no fault, and is named wherever something is missing because of it', async () => {
  const seen = healthy()
  const waiting = { 'stopped on purpose': 'etcd-main, kubelet' }
  seen.heartbeats['master-b-1'] = { machine: 'master-b-1', at: '2026-01-01T00:00:00Z', waiting }
  const [, target] = seen.targets ?? []
  if (target) target.up = false
  seen.main.statuses = seen.main.statuses.filter(({ machine }) => machine.id !== 'master-b-1')
  seen.silentApiservers['master-b-1'] = 'connect ECONNREFUSED'
  seen.silentKubelets['master-b-1'] = 'connect ECONNREFUSED'
  for (const object of [seen.nodes[1], seen.pods[1]]) if (object?.status) object.status.conditions = []

  const all = await results(seen)

  expect(all.filter(({ ok }) => !ok)).toEqual([])
  expect(all.filter(({ note }) => note === 'warning').map(({ name }) => name)).toEqual([
    'etcd-main',
    'balancer',
    'masters',
    'apiservers',
    'kubelets',
    'kube-proxy',
  ])
  expect(all.find(({ name }) => name === 'etcd-main')?.reason).toBe(
    '2 of 2 voters, 0 may fail; stopped on purpose on master-b-1: etcd-main',
  )

  // Others that fail are still named.
  seen.silentApiservers['master-c-1'] = 'connect ECONNREFUSED'
  expect((await missing(seen)).map(([name]) => name)).toEqual(['apiservers'])
})

describe('each fault is named by its own check', () => {
  const faults: [string, (seen: Seen) => void, string[][]][] = [
    [
      'a machine that is gone',
      (seen) => seen.inventory.machines.pop(),
      [
        ['machines', 'nodes: 0 of 1 runs'],
        ['workers', '0 of 1 machines exist'],
      ],
    ],
    [
      'an apiserver that is not ready',
      (seen) => {
        seen.readyz = '[-]etcd failed'
      },
      [['endpoint', '[-]etcd failed']],
    ],
    [
      'one master whose apiserver does not answer',
      (seen) => {
        seen.silentApiservers['master-b-1'] = 'connect ECONNREFUSED'
      },
      [['apiservers', 'master-b-1: connect ECONNREFUSED']],
    ],
    [
      'a kubelet whose certificate is not signed yet',
      (seen) => {
        seen.silentKubelets['nodes-1'] = 'remote error: tls: internal error'
      },
      [['kubelets', 'nodes-1: remote error: tls: internal error']],
    ],
    [
      'a balancer that misses a master',
      (seen) => {
        const target = seen.targets?.[1]
        if (target) target.up = false
      },
      [['balancer', '2 of 3 up, down: master-b-1']],
    ],
    [
      'a master without its taint',
      (seen) => {
        const node = seen.nodes[0]
        if (node) node.spec = {}
      },
      [['masters', 'master-a-1 lacks its taint']],
    ],
    [
      'a master that keeps pods away although nobody else runs them',
      (seen) => {
        seen.declaration = declare({ workers: 0 })
        seen.inventory.machines.pop()
      },
      [
        [
          'masters',
          ['a', 'b', 'c']
            .map((zone) => `master-${zone}-1 still has the taint that keeps pods away`)
            .join('; '),
        ],
      ],
    ],
    [
      'a master without its label',
      (seen) => {
        const node = seen.nodes[2]
        if (node) node.metadata = { name: 'master-c-1' }
      },
      [['masters', 'master-c-1 lacks its label']],
    ],
    [
      'a worker that is not Ready',
      (seen) => {
        const node = seen.nodes[3]
        if (node) {
          node.status = { conditions: [{ type: 'Ready', status: 'Unknown', message: 'kubelet is silent' }] }
        }
      },
      [['workers', 'nodes-1 is not Ready: kubelet is silent']],
    ],
    [
      'a machine that has not joined yet',
      (seen) => seen.nodes.pop(),
      [['workers', 'nodes-1 has not joined yet']],
    ],
    [
      'a learner',
      (seen) => {
        const member = seen.main.members[1]
        if (member) member.isLearner = true
      },
      [['etcd-main', 'b is still a learner; 2 of 3 voters']],
    ],
    [
      'a member that does not answer',
      (seen) => {
        const status = seen.events.statuses[2]
        if (status) status.status = undefined
      },
      [['etcd-events', 'c does not answer']],
    ],
    [
      'a member that hears its leader, but is not heard',
      (seen) => {
        const status = seen.main.statuses[1]
        if (status) status.serves = false
      },
      [['etcd-main', 'b answers, but serves no linearizable reads']],
    ],
    [
      'a member that was added and never started',
      (seen) => {
        const member = seen.main.members[0]
        if (member) member.name = ''
      },
      [['etcd-main', '0000000000000001 has not started']],
    ],
    [
      'an alarm',
      (seen) => seen.main.statuses[0]?.status?.errors.push('NOSPACE'),
      [['etcd-main', 'master-a-1: NOSPACE']],
    ],
    [
      'no leader',
      (seen) => {
        for (const { status } of seen.main.statuses) if (status) status.leaderId = '0000000000000000'
      },
      [['etcd-main', 'no leader']],
    ],
    [
      'a member too many',
      (seen) => {
        const member = seen.main.members[0]
        if (member) seen.main.members.push({ ...member, id: '0000000000000009', name: 'd' })
      },
      [['etcd-main', 'd does not answer; 4 of 3 voters']],
    ],
    [
      'a silent etcd',
      (seen) => {
        seen.events = { members: [], statuses: [] }
      },
      [['etcd-events', 'no member answers']],
    ],
    ['a kube-proxy that is missing', (seen) => seen.pods.pop(), [['kube-proxy', 'nodes-1: no pod yet']]],
    [
      'CoreDNS that is not Available',
      (seen) => {
        seen.coredns = undefined
      },
      [['coredns', 'it is not installed yet']],
    ],
    [
      'CoreDNS of the former version, though all machines are upgraded',
      (seen) => {
        seen.installedVersion = '1.30.0'
        const nodeInfo = { kubeletVersion: `v${kubernetes.defaultVersion}` }
        for (const node of seen.nodes) node.status = { ...node.status, nodeInfo }
      },
      [['coredns', 'it is still from Kubernetes 1.30.0']],
    ],
  ]

  test.each(faults)('%s', async (_, spoil, expected) => {
    const seen = healthy()
    spoil(seen)

    expect(await missing(seen)).toEqual(expected)
  })

  test('a machine that has not joined yet says what it waits for', async () => {
    const seen = healthy()
    seen.nodes.pop()
    const at = new Date(Date.now() - 12_000).toISOString()
    seen.heartbeats['nodes-1'] = { machine: 'nodes-1', at, waiting: { join: 'there is no join token' } }

    expect(await missing(seen)).toEqual([
      ['workers', 'nodes-1 has not joined yet: it waits for join: there is no join token (12 s ago)'],
    ])
  })

  test('founders that the others wait for', async () => {
    const seen = healthy()
    const { main } = seen.genesis
    if (main) seen.genesis.main = { ...main, phase: 'forming' }
    seen.inventory.machines = seen.inventory.machines.filter(({ id }) => id !== 'master-c-1')
    for (const one of seen.main.statuses) one.status = undefined
    const at = new Date().toISOString()
    seen.heartbeats['master-a-1'] = { machine: 'master-a-1', at, waiting: { 'etcd main': 'wait: b and c' } }
    const reason = async () => (await results(seen)).find(({ name }) => name === 'founding')?.reason

    expect(await reason()).toBe(
      'waiting for master b: it has not reported yet; master c: its machine is not running',
    )

    const status = healthy().main.statuses[0]?.status
    for (const one of seen.main.statuses.slice(0, 2)) one.status = status
    expect(await reason()).toBe('waiting for master c: its machine is not running')
  })

  test('what cannot be asked is a reason, not a crash', async () => {
    const context = { ...contextOf(healthy()), nodes: () => Promise.reject(new Error('no route')) }

    const found = (await runChecks(clusterChecks, context)).filter((result) => !result.ok)

    expect(found.map(({ name, reason }) => [name, reason])).toEqual([
      ['masters', 'no route'],
      ['workers', 'no route'],
      ['kubelets', 'no route'],
    ])
  })
})

describe('what is not asked for', () => {
  test('with a pod network of one’s own, nodes and CoreDNS may wait for it', async () => {
    const seen = healthy()
    seen.declaration = declare({ networking: 'cni' })
    const message = 'container runtime network not ready: cni plugin not initialized'
    for (const node of seen.nodes) node.status = { conditions: [{ type: 'Ready', status: 'False', message }] }
    seen.coredns = { status: { conditions: [{ type: 'Available', status: 'False' }] } }

    expect(await missing(seen)).toEqual([])
    seen.nodes.splice(0, 1, ...healthy().nodes.slice(0, 1))
    expect(await missing(seen)).toEqual([
      ['masters', expect.stringContaining('master-b-1 is not Ready')],
      ['coredns', expect.any(String)],
    ])
  })

  test('a master that is meant to be stopped', async () => {
    const seen = healthy()
    const group = seen.declaration.groups[2]
    if (group) group.spec.size = 0
    seen.inventory.machines = seen.inventory.machines.filter(({ id }) => id !== 'master-c-1')
    seen.targets = seen.targets?.slice(0, 2)

    const silent = seen.main.statuses[2]
    if (silent) silent.status = undefined

    expect(await missing(seen)).toEqual([])
    const main = (await results(seen)).find(({ name }) => name === 'etcd-main')
    expect(main?.reason).toBe('2 of 2 voters, 0 may fail')
  })
})
