import { expect, test } from 'vitest'
import { type HostNode, masterManifests, newNode } from '../../../src/core/plan/host-node.ts'
import { planKubeletRevert } from '../../../src/core/plan/revert-kubelet.ts'
import {
  hasLaterPatch,
  planUpgrade,
  upgradeHostsProblems,
  upgradeRoute,
} from '../../../src/core/plan/upgrade-hosts.ts'

const worker = (name: string, versions: string[], more: Partial<HostNode> = {}): HostNode => ({
  ...newNode({ name, address: '10.0.0.1' }),
  versions,
  ...more,
})
const master = (name: string, versions: string[], more: Partial<HostNode> = {}) =>
  worker(name, versions, { member: 'voter', manifests: masterManifests, ...more })

/** A control plane's step is in upper case. */
const named = (nodes: HostNode[], version: string, wanted: string, state = {}) =>
  planUpgrade({ nodes, version }, wanted, state)
    .map(({ action, nodes }) => (action === 'upgrade-node' ? nodes.join() : nodes.join().toUpperCase()))
    .join('')
const codes = (nodes: HostNode[], version: string, wanted: string) =>
  upgradeHostsProblems({ nodes, version }, wanted).map(({ path }) => path)

test.each([
  ['1.29.4', ['1.29.4', '1.29.4'], '1.32.3', ['1.30', '1.31', '1.32.3']],
  ['1.30.3', ['1.30.3', '1.29.4'], '1.31.4', ['1.30', '1.31.4']],
  ['1.30.3', ['1.30.3', '1.30.3'], '1.31.4', ['1.31.4']],
  ['1.30.3', ['1.30.3'], '1.29.4', ['1.29.4']],
  ['1.30.3', ['1.30.3'], 'latest', ['latest']],
])('from %s, with masters at %j, the route to %s is %j', (version, masters, wanted, route) => {
  const nodes = [...masters.map((one, at) => master(`m${at}`, [one])), worker('d', ['1.28.0'])]

  expect(upgradeRoute({ nodes, version }, wanted)).toEqual(route)
})

test('every control plane is upgraded before any kubelet, while the other masters vote', () => {
  const nodes = [
    worker('d', ['1.36.3']),
    ...['a', 'b', 'c'].map((name) => master(name, ['1.36.3', '1.36.3'])),
  ]

  const steps = planUpgrade({ nodes, version: '1.36.3' }, '1.37.3')

  expect(named(nodes, '1.36.3', '1.37.3')).toBe('ABCabcd')
  expect(steps.map(({ votersMeanwhile }) => votersMeanwhile)).toEqual([...Array(6).fill(2), undefined])
})

test('after an interruption, only what is left is upgraded', () => {
  const done = master('a', ['1.37.3', '1.37.3'])
  const resumed = (nodes: HostNode[], state = {}) => named(nodes, '1.37.3', '1.37.3', state)

  expect(resumed([done, master('b', ['1.36.3', '1.37.3']), worker('c', ['1.36.3'])])).toBe('bc')
  expect(resumed([master('a', ['1.36.3', '1.37.3']), master('b', ['1.36.3', '1.37.3', '1.36.3'])])).toBe(
    'Bab',
  )
  // Its images are custom ones, without a version.
  expect(resumed([done, master('b', ['1.36.3'])])).toBe('Bb')
  expect(resumed([done], { unfinishedMasters: ['a'] })).toBe('A')
  // Until kubeadm has recorded the new version, a new kubelet does not mean that its node is done.
  expect(named([done, worker('c', ['1.37.3'])], '1.36.3', '1.37.3')).toBe('Aac')
  expect(resumed([done])).toBe('')
})

test('spares follow the masters, so that no drain of a worker leaves them outdated', () => {
  const nodes = [
    worker('e', ['1.36.3']),
    worker('d', ['1.36.3'], { isInPool: true }),
    master('a', ['1.36.3']),
  ]

  expect(named(nodes, '1.36.3', '1.37.3')).toBe('Aade')
})

test('no version is skipped, and none is taken back', () => {
  const nodes = [master('a', ['1.36.3'])]

  expect(codes(nodes, '1.36.3', '1.37.3')).toEqual([])
  expect(codes(nodes, '1.36.3', '1.38.0')).toEqual(['cluster.spec.kubernetesVersion'])
  expect(codes(nodes, '1.36.3', '1.35.9')).toEqual(['cluster.spec.kubernetesVersion'])
})

test('every master has to work before the first one restarts', () => {
  const stopped = master('c', ['1.36.3'], { stopped: ['kube-scheduler'] })

  expect(codes([master('a', ['1.36.3']), stopped], '1.36.3', '1.37.3')).toEqual(['c'])
})

test('a patch downgrade takes the kubelets back first, and only on request', () => {
  const nodes = [master('a', ['1.36.3', '1.36.3']), worker('c', ['1.36.3']), worker('d', ['1.35.9'])]

  expect(named(nodes, '1.36.3', '1.36.1', { isDowngrade: true })).toBe('acAd')
  expect(named(nodes, '1.36.3', '1.36.1')).toBe('')
})

test('a downgrade resumes, and also undoes an upgrade that stopped halfway', () => {
  const [back, ahead] = [master('a', ['1.36.1', '1.36.1']), master('b', ['1.36.1', '1.36.3'])]
  // Its new kubelet has never started.
  const failed = worker('c', ['1.36.1'], { notReady: 'it stopped' })

  expect(named([back, ahead], '1.36.1', '1.36.1', { isDowngrade: true })).toBe('B')
  expect(named([back, ahead, failed], '1.36.3', '1.36.1', { isDowngrade: true, unfinished: ['c'] })).toBe(
    'cAB',
  )
})

test.each([
  ['1.36.3', ['1.36.3', '1.36.3'], true],
  ['1.36.1', ['1.36.1', '1.36.3'], true],
  ['1.36.1', ['1.36.3', '1.36.1'], false],
  ['1.36.3', ['1.36.3', '1.37.0'], false],
  ['1.37.0', ['1.37.0', '1.37.0'], false],
])(
  'from %s, with a kubelet and apiserver at %j, 1.36.1 is a patch downgrade: %s',
  (version, versions, is) => {
    expect(hasLaterPatch({ nodes: [master('a', versions)], version }, '1.36.1')).toBe(is)
  },
)

test('a revert needs the previous kubelet, a supported skew, and quorum', () => {
  const [a, d] = [master('a', ['1.37.3', '1.37.3']), worker('d', ['1.36.3'], { notReady: 'it stopped' })]
  const cluster = { nodes: [a, master('b', ['1.37.3'], { memberError: 'b is down' }), d], version: '1.37.3' }
  const obstacles = (node: HostNode, from?: string, to = '1.37.3') =>
    planKubeletRevert(cluster, node, from ? { from, to } : undefined).problems.map(({ path }) => path)

  expect(obstacles(d, '1.36.3')).toEqual([])
  expect(obstacles(a, '1.37.1')).toEqual([])
  expect(obstacles(a, '1.36.3')).toEqual(['b'])
  expect(obstacles(d)).toEqual(['nodes.d'])
  expect(obstacles(d, '1.34.1', '1.35.2')).toEqual(['nodes.d'])
  expect(obstacles(d, '1.33.1', '1.36.3')).toEqual(['nodes.d'])
})
