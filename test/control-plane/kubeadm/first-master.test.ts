import { expect, test } from 'vitest'
import { withDnsSpread } from '../../../src/control-plane/kubeadm/plan/dns.ts'
import { firstMasterProblems } from '../../../src/control-plane/kubeadm/preflight/preflight.ts'
import { spreadDns } from '../../../src/control-plane/kubeadm/steps/spread-dns.ts'

const ready = { conditions: [{ type: 'Ready', status: 'True' }] }
const role = 'node-role.kubernetes.io/control-plane'

/** One pod for each node's letter. It is not ready if the letter is uppercase. */
const podsOn = (places: string, spec = {}) =>
  [...places].map((place, at) => ({
    metadata: { name: `coredns-${at}` },
    spec: { nodeName: place.toLowerCase(), tolerations: [{ key: role, effect: 'NoSchedule' }], ...spec },
    status: place === place.toLowerCase() ? ready : {},
  }))

const readerOf = (lists: Record<string, object[]>) => ({
  each: async (path, visit) => lists[path.split('?')[0].split('/').at(-1)].map(visit),
})

test.each([
  ['on one node', podsOn('aa'), 3, true, 0],
  ['limited to masters', podsOn('aa', { nodeSelector: { [role]: '' } }), 3, true, 0],
  ['already spread', podsOn('ab'), 3, false, 0],
  ['not installed', [], 3, false, 0],
  ['with one master', podsOn('aa'), 1, false, 0],
  ['with one replica', podsOn('a'), 3, false, 1],
  ['pinned', podsOn('aa', { nodeSelector: { host: 'a' } }), 3, false, 1],
  ['without its toleration', podsOn('aa', { tolerations: [] }), 3, false, 1],
])('the plan for CoreDNS %s', async (_name, pods, votersAfter, spreads, warnings) => {
  const spec = { taints: [{ key: role, effect: 'NoSchedule' }] }
  const nodes = [...'ab'].map((name) => ({ metadata: { name, labels: { host: name } }, spec, status: ready }))
  const api = readerOf({ pods, nodes })
  const given = ['start-masters', 'start-agent'].map((action) => ({ action, nodes: ['b'], votersAfter }))

  const { steps, problems } = await withDnsSpread(api, given)

  expect(steps.map(({ action }) => action)).toEqual([
    'start-masters',
    ...(spreads ? ['spread-dns'] : []),
    'start-agent',
  ])
  expect(problems).toHaveLength(warnings)
  expect(await withDnsSpread(api, [])).toEqual({ steps: [], problems: [] })
})

test.each([
  ['moves one pod', 'aa a aB ab', 1, 0],
  ['waits for the replacement of one of three', 'aaa aa aaB aab', 1, 0],
  ['resumes after an interruption', 'aB ab', 0, 0],
  ['never evicts the only ready pod', 'aA', 0, 1],
  ['evicts once if the pod returns to its node', 'aa aA aa', 1, 1],
  ['warns if the new pod does not start', 'aa aB', 1, 1],
])('the step %s', async (_name, course, evictions, warnings) => {
  const states = course.split(' ')
  const seen = { evictions: 0, warnings: 0 }
  const api = async () => ({
    ...readerOf({ pods: podsOn(states.length > 1 ? states.shift() : states[0]) }),
    create: async () => seen.evictions++,
  })

  const wait = { timeoutMs: warnings > 0 ? 50 : 5_000, everyMs: 1 }
  await spreadDns({ api, progress() {}, warn: () => seen.warnings++ }, ['a'], wait)

  expect(seen).toEqual({ evictions, warnings })
})

test('a refused eviction is a warning with its reason', async () => {
  const warnings = []
  const api = async () => ({
    ...readerOf({ pods: podsOn('aa') }),
    create: () => Promise.reject(new Error('denied')),
  })

  await spreadDns({ api, progress() {}, warn: (one) => warnings.push(one) }, ['a'], {
    timeoutMs: 5,
    everyMs: 1,
  })

  expect(warnings).toEqual([expect.stringContaining('denied')])
})

test('a conversion lists what only the first master has', async () => {
  const named = (name: string) => ({ namespace: 'shop', name })
  const owned = (kind: string, name: string, places: string) =>
    podsOn(places).map((pod) => ({
      ...pod,
      metadata: { ...named('pod'), ownerReferences: [{ kind, name }] },
    }))
  const local = (name: string, operator: string, ...values: string[]) => ({
    spec: {
      claimRef: named(name),
      nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [{ operator, values }] }] } },
    },
  })
  const api = readerOf({
    pods: [
      owned('ReplicaSet', 'webhook', 'aa'),
      owned('ReplicaSet', 'web', 'ab'),
      owned('Node', 'a', 'a'),
      owned('Namespace', 'holdfast-trial', 'a'),
      owned('Job', 'once', 'a'),
    ].flat(),
    persistentvolumes: [
      local('db', 'In', 'a'),
      local('both', 'In', 'a', 'b'),
      local('away', 'NotIn', 'a'),
      { spec: { claimRef: named('files'), nfs: { server: '10.0.0.1' } } },
    ],
    services: [
      { metadata: named('edge'), spec: { externalIPs: ['10.0.0.1'] } },
      { metadata: named('web'), spec: {} },
    ],
  })
  const observed = { facts: new Map(), server: 'https://10.0.0.1:6443', endpoint: {}, nodes: [] }

  const problems = await firstMasterProblems(
    api,
    observed,
    { name: 'a', address: '10.0.0.1' },
    { kind: 'vip', address: '10.0.0.9' },
  )

  expect(problems.map(({ message }) => message.split(': ')[1])).toEqual([
    'shop/webhook',
    'shop/db and shop/files',
    'shop/edge',
    observed.server,
  ])
  expect(problems.at(-1).remedy).toContain('10.0.0.9')
})
