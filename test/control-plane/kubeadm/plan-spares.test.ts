import { describe, expect, test } from 'vitest'
import { settingsFor } from '../../../src/control-plane/kubeadm/host/agent-settings.ts'
import { listSteps, planHosts } from '../../../src/control-plane/kubeadm/plan/plan.ts'
import { failoverProblems, planSpares } from '../../../src/control-plane/kubeadm/plan/spares.ts'
import { withCurrentRoles } from '../../../src/core/healing/roles.ts'
import { apiRoute, certificateNames } from '../../../src/core/plan/api-route.ts'
import type { ConvertStep } from '../../../src/core/plan/convert.ts'
import { type HostNode, masterManifests, newNode } from '../../../src/core/plan/host-node.ts'
import { withHosts } from '../../../src/spec/change.ts'
import { hasSpares, mastersAmong } from '../../../src/spec/host-roles.ts'
import type { BalancerSpec, ClusterSpec } from '../../../src/spec/types.ts'
import { declarationWith } from '../../core/healing/declared.ts'
import { master, said, seenWith } from './seen.ts'

const endpoint = { name: 'api.shop.internal', port: 6443 }
const clusterWith = (roles: string, balancer?: BalancerSpec): ClusterSpec =>
  declarationWith(roles, balancer && { balancer }).cluster
const lines = (steps: readonly ConvertStep[]): string[] =>
  steps.map(({ action, nodes }) => `${action} ${nodes.join(',')}`.trim())
const changed = (nodes: readonly HostNode[], changes: Record<string, Partial<HostNode>>): HostNode[] =>
  nodes.map((node) => ({ ...node, ...changes[node.name] }))

/** As kubeadm leaves one master and four workers. */
const adopted = changed(
  [...'abcde'].map((name, at) => newNode({ name, address: `10.0.0.${at + 1}` })),
  { a: master },
)
const retired: Partial<HostNode> = { member: undefined, manifests: [], isMarked: false }

const observedBy = ({ spec: { hosts = [] } }: ClusterSpec, nodes: readonly HostNode[]): HostNode[] =>
  nodes.map(({ isInPool: _, ...node }, at) =>
    hasSpares(hosts) && hosts[at]?.role !== 'node' ? { ...node, isInPool: true } : node,
  )

const plan = (cluster: ClusterSpec, nodes: readonly HostNode[]): ConvertStep[] =>
  planHosts(cluster, { endpoint, usingOldAddress: [], nodes: observedBy(cluster, nodes) }, new Map())

/** What a step leaves on one of its nodes. */
function effectOf(
  { action }: ConvertStep,
  node: HostNode,
  nodes: HostNode[],
  { spec }: ClusterSpec,
): HostNode {
  const wanted = mastersAmong(spec.hosts ?? []).map(({ name }) => name)
  const routed = (one: HostNode): HostNode => {
    const all = changed(nodes, { [one.name]: one })
    const { address, targets, gateway } = apiRoute(one, all, wanted, spec.balancer)
    return { ...one, endpointAddress: address, targets, gateway }
  }
  const certified = {
    ...node,
    certificateNames: certificateNames({ endpoint, nodes }, wanted, spec.balancer),
  }
  switch (action) {
    case 'prepare-masters':
    case 'prepare-spares':
      return { ...certified, isPrepared: true, wasPromoted: true }
    case 'certify-masters':
      return certified
    case 'name-endpoint':
      return routed(node)
    case 'add-members':
      return { ...node, member: 'voter', manifests: ['etcd'] }
    case 'start-masters':
      return routed({ ...node, manifests: masterManifests, isMarked: true })
    case 'guard-etcd':
      return { ...node, isGuarded: true }
    case 'retire-master':
      return node.isInPool
        ? { ...node, ...retired, isGuarded: false }
        : routed({ ...node, ...retired, isGuarded: false, isPrepared: false, wasPromoted: undefined })
    default:
      throw new Error(`unexpected step: ${action}`)
  }
}

function apply(cluster: ClusterSpec, before: readonly HostNode[], mostSteps?: number): HostNode[] {
  const observation = { observed: undefined, facts: seenWith().facts, unreachable: [] }
  const steps = plan(cluster, before)
  return [...steps, ...planSpares(steps, cluster, observation, [], 3)]
    .slice(0, mostSteps)
    .reduce(
      (nodes, step) =>
        nodes.map((node) => (step.nodes.includes(node.name) ? effectOf(step, node, nodes, cluster) : node)),
      observedBy(cluster, before),
    )
}

const routesOf = (nodes: readonly HostNode[]) =>
  nodes.map(({ endpointAddress, targets, gateway }) => ({ endpointAddress, targets, gateway }))

describe.each<BalancerSpec>([
  { kind: 'per-node' },
  { kind: 'vip', address: '10.0.0.100' },
  { kind: 'external', address: '10.0.0.100' },
  { kind: 'nginx', host: 'e' },
])('with the load balancer $kind', (balancer) => {
  const cluster = clusterWith('abc+d', balancer)

  test.each([
    ['a', 'abc+d'],
    ['abc', 'abc+d'],
    ['abc+d', 'abd+c'],
    ['abc+d', 'abc'],
    ['abc+d', 'abd'],
    ['abc+d', 'a'],
  ])('%s becomes %s, wherever the first command stopped', (from, to) => {
    const before = apply(clusterWith(from, balancer), adopted)
    const wanted = clusterWith(to, balancer)

    const ends = [...plan(wanted, before).keys()].map((done) => apply(wanted, apply(wanted, before, done)))

    expect(ends.length).toBeGreaterThan(0)
    for (const nodes of ends) {
      expect(lines(plan(wanted, nodes))).toEqual([])
      expect(nodes.flatMap(({ name, member }) => (member ? name : [])).join('')).toBe(to.split('+')[0])
    }
  })

  test.each([
    ['is dead', { unreachable: 'no route', member: undefined }],
    ['is the spare', retired],
  ])('a failover leaves nothing to do if the previous master %s', (_, former) => {
    const nodes = changed(apply(cluster, adopted), { c: former, d: { ...master, isGuarded: true } })

    const present = withHosts({ cluster, groups: [] }, withCurrentRoles(cluster.spec.hosts ?? [], nodes))

    expect(lines(plan(present.cluster, nodes))).toEqual([])
  })

  test('no route changes when an operator exchanges a master and the spare', () => {
    const before = apply(cluster, adopted)

    const after = apply(clusterWith('abd+c', balancer), before)

    expect(routesOf(after)).toEqual(routesOf(before))
  })
})

test('load balancers and certificates list the spare in advance, and its own balancer leaves the port free', () => {
  const [a, , , d, e] = apply(clusterWith('abc+d'), adopted)

  expect(a?.targets).toEqual(['10.0.0.2', '10.0.0.3', '10.0.0.4', '127.0.0.2'])
  expect(d?.targets).toEqual(['10.0.0.1', '10.0.0.2', '10.0.0.3', '127.0.0.2'])
  expect(e?.targets).toEqual(['10.0.0.1', '10.0.0.2', '10.0.0.3', '10.0.0.4'])
  expect(a?.certificateNames).toContain('10.0.0.4')
  expect(d?.certificateNames).toEqual(a?.certificateNames)
})

describe('a spare is prepared', () => {
  const step = (action: ConvertStep['action'], node: string): ConvertStep => ({
    action,
    nodes: [node],
    where: node,
    reason: '',
    votersAfter: 3,
  })
  const prepared = (steps: ConvertStep[], current: string[], observed = seenWith()): string[] => {
    const observation = { observed, facts: observed.facts, unreachable: [] }
    return lines([...steps, ...planSpares(steps, clusterWith('abc+d'), observation, current, 3)])
  }

  test('if it is not current, and only then', () => {
    expect(prepared([], [])).toEqual(['prepare-spares d'])
    expect(prepared([], ['d'])).toEqual([])
  })

  test.each([
    ['upgrade-node', 'a'],
    ['configure-host', 'b'],
    ['certify-masters', 'c'],
    ['upgrade-node', 'd'],
    ['retire-master', 'd'],
  ] as const)('again after %s on %s', (action, node) => {
    expect(prepared([step(action, node)], ['d'])).toEqual([`${action} ${node}`, 'prepare-spares d'])
  })

  function wholePlan(roles: string, settings = {}): string[] {
    const declaration = declarationWith(roles, settings)
    const nodes = observedBy(declaration.cluster, apply(clusterWith('abc+d'), adopted))
    const observed = { ...seenWith(), endpoint, usingOldAddress: [], nodes }
    const upgrade = [...'ade'].map((node) => step('upgrade-node', node))
    const agentSettings = { cluster: declaration.cluster }
    return lines(
      listSteps(declaration, { observed, facts: observed.facts, upgrade, readySpares: ['d'], agentSettings }),
    )
  }

  test('after the settings and its own upgrade, and before the workers are upgraded', () => {
    expect(
      wholePlan('abc+d', { apiServer: { extraArgs: [{ name: 'event-ttl', value: '2h' }] } }),
    ).toMatchInlineSnapshot(`
      [
        "copy-agent a,b,c,d",
        "configure-host a",
        "configure-host b",
        "configure-host c",
        "record-settings",
        "upgrade-node a",
        "upgrade-node d",
        "prepare-spares d",
        "upgrade-node e",
        "start-agent a,b,c,d",
      ]
    `)
  })

  test('last if the masters change after an upgrade', () => {
    const steps = wholePlan('abd+c')

    expect(steps.indexOf('upgrade-node e')).toBe(steps.indexOf('upgrade-node d') + 1)
    expect(steps.at(-2)).toBe('prepare-spares c')
  })

  test('not again after a worker has changed', () => {
    expect(prepared([step('upgrade-node', 'e')], ['d'])).toEqual(['upgrade-node e'])
  })

  test('only once it is reachable', () => {
    expect(prepared([], [], seenWith({ nodes: { d: { unreachable: 'no route' } } }))).toEqual([])
  })
})

describe('what a plan says about failovers', () => {
  function problems(declared: string, present: string, known: Record<string, string>): string {
    const factsOf = ([name, roles]: [string, string]) => {
      const desired = { cluster: clusterWith(roles), agentSha256: '', backupKey: '', destination: undefined }
      return [name, { settings: settingsFor(desired, { name, internalIp: '', role: 'master' }, new Map()) }]
    }
    const observed = seenWith({ facts: Object.fromEntries(Object.entries(known).map(factsOf)) })
    return said(failoverProblems(clusterWith(declared), clusterWith(present), observed))
  }

  test('nothing before one, or while a spare is added', () => {
    expect(problems('abc+d', 'abc+d', { a: 'abc+d' })).toBe('')
    expect(problems('abc+d', 'abc+d', { a: 'abc' })).toBe('')
  })

  test.each(['abc+d', 'abd+c'])('it only mentions one, if the agents have the roles %s', (known) => {
    expect(problems('abc+d', 'abd+c', { a: known })).toMatch(/^warning [^\n]* d has replaced c[^\n]*$/)
  })

  test('nothing once the declaration has the new roles', () => {
    expect(problems('abd+c', 'abd+c', { a: 'abc+d' })).toBe('')
  })

  test.each(['abc', 'abd', 'abc+e'])(
    'the declaration %s is refused, because it could undo one',
    (declared) => {
      expect(problems(declared, declared, { a: 'abc+d' })).toMatch(/^error .* list d as a spare/)
    },
  )

  test('old settings on a host without a member do not count', () => {
    expect(problems('abc', 'abc', { a: 'abc', d: 'abc+d' })).toBe('')
  })
})
