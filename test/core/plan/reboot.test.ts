import { describe, expect, test } from 'vitest'
import { asMaster, newNode } from '../../../src/core/plan/host-node.ts'
import { isKubeletReplaced, planReboots, type RebootNode, whyHalt } from '../../../src/core/plan/reboot.ts'
import { whyNeeded } from '../../../src/core/quorum/may-reboot.ts'
import { batches } from '../../../src/operations/run-steps.ts'

const traits = {
  leads: { leads: true },
  off: { unreachable: 'no route', manifests: [] },
  unready: { notReady: 'kubelet stopped' },
  silent: { memberError: 'it does not answer' },
  noapi: { apiserverError: 'refused' },
  learner: { member: 'learner' },
  removed: { member: undefined },
  stopped: { stopped: ['kube-scheduler'] },
  drained: { isDrained: true },
  nginx: { gateway: { kind: 'nginx', address: '', masters: [] } },
  newer: { installedKubelet: '1.37.4' },
}

/** `A:leads B d:off`: capitals are masters, and traits follow a name. */
function clusterOf(text: string, strayMembers: string[] = []) {
  const nodes = text.split(' ').map((word): RebootNode => {
    const [name = '', ...given] = word.split(':')
    const node = { ...newNode({ name, address: name }), versions: ['1.37.3'], installedKubelet: '1.37.3' }
    return Object.assign(/[A-Z]/.test(name) ? asMaster(node) : node, ...given.map((trait) => traits[trait]))
  })
  return { nodes, strayMembers }
}

function planOf(text: string, request = {}, strayMembers: string[] = []) {
  const cluster = clusterOf(text, strayMembers)
  const all = { due: cluster.nodes.map(({ name }) => name), rebooting: [], hasPatch: false, ifNeeded: false }
  const { steps, problems, excused } = planReboots(cluster, { ...all, ...request })
  return {
    steps,
    excused,
    order: batches(steps)
      .map((batch) => batch.map(({ where }) => where.split(' ')[1]).join('+'))
      .join(' '),
    problems: problems.map(({ severity, path }) => `${severity} ${path.replace('nodes.', '')}`).join(', '),
  }
}

describe('the plan', () => {
  test.each([
    ['A:leads B C d e', {}, 'd e B C A', ''],
    ['A B:leads C d e f', { maxUnavailable: 2 }, 'd e+f A C B', ''],
    ['A B C d e f g', { maxUnavailable: '50%' }, 'd e+f g A B C', ''],
    ['A B C d e f g', { maxUnavailable: '50%', due: ['A', 'e', 'f', 'g'] }, 'e f+g A', ''],
    ['A B C d:nginx e f g', { maxUnavailable: '100%' }, 'e f+g d A B C', 'warning d'],
    ['A d', {}, 'd A', 'warning A'],
    ['A B d', { due: ['B'] }, 'B', 'warning B'],
    ['A B C:drained:leads d e:drained', {}, 'e d C A B', ''],
    ['A B C d e:unready', { maxUnavailable: 2 }, 'e d A B C', 'warning e'],
    ['A B C:silent d', {}, 'C d A B', 'warning C'],
    ['A B:silent C:noapi D E', { maxUnavailable: 9 }, 'B C A D E', 'warning B, warning C'],
    ['A B C:off:silent', { rebooting: ['C'] }, 'C A B', ''],
    ['A B C d e:off f g', { rebooting: ['e'], maxUnavailable: 3 }, 'e d f+g A B C', ''],
    ['A B C d e:off', { due: ['d'] }, 'd', 'warning e'],
    ['A B C:off d', { due: [] }, '', ''],
  ])('%s with %j is %s', (cluster, request, order, problems) => {
    expect(planOf(cluster, request)).toMatchObject({ order, problems })
  })

  test.each([
    ['A B C:off:silent d', {}, 'error C'],
    ['A B C:silent d', { due: ['d'] }, 'error C'],
    ['A B C:noapi', { due: ['A'] }, 'error C'],
    ['A B C d:off', {}, 'error d'],
    ['A B C:learner', {}, 'error C, warning A, warning B, warning C'],
    ['A B C D:removed', {}, 'error D'],
    ['A B C:stopped d', { due: ['d'] }, 'error C'],
    ['A B C d:newer', {}, 'error d'],
    ['A B C', { due: ['x'] }, 'error x'],
  ])('%s with %j is refused', (cluster, request, problems) => {
    expect(planOf(cluster, request).problems).toBe(problems)
  })

  test('a member without a node is refused', () => {
    expect(planOf('A B C', {}, ['old']).problems).toBe('error old')
  })

  test('only masters change the number of running voters', () => {
    expect(planOf('A B C d').steps.map((step) => step.votersMeanwhile)).toEqual([undefined, 2, 2, 2])
  })

  test('hosts that are down or rebooting are excused', () => {
    expect(planOf('A B C d:off e f', { due: ['e', 'f'], rebooting: ['e'] }).excused).toEqual(['d', 'e'])
  })
})

test.each([
  ['A B C d', 'A', '', undefined],
  ['A:off:silent B C d', 'A', '', undefined],
  ['A B C d:off e:unready', 'de', '', undefined],
  ['A B C d:off', 'A', 'd', undefined],
  ['A d', 'A', '', undefined],
  ['A B:silent C D E', 'A', 'B', undefined],
  ['A B C d:unready', 'A', '', /^d is down/],
  ['A B C:silent d', 'd', '', /^C is down/],
  ['A B:noapi C', 'A', '', /^B is down/],
  ['A B:off C:silent D E', 'A', '', /^B is down.* C$/],
  ['A:removed B:removed C:removed d', 'd', '', /^A is down/],
  ['A B:silent C', 'A', 'B', /no quorum without A.* B$/],
  ['A B:noapi C:noapi', 'A', 'BC', /no other apiserver/],
])('in %s, the turn of %s with "%s" excused halts for %s', (cluster, names, excused, reason) => {
  const found = whyHalt(clusterOf(cluster), [...names], [...excused])

  expect(found).toEqual(reason && expect.stringMatching(reason))
})

test('a member that appears without a node halts the reboots', () => {
  expect(whyHalt(clusterOf('A B C', ['new']), ['A'], [])).toContain('new')
})

test.each([
  { former: '1.36.1', running: '1.36.1', installed: '1.36.1', cluster: '1.37.3', isReplaced: false },
  { former: '1.36.1', running: '1.37.3', installed: '1.37.3', cluster: '1.37.3', isReplaced: false },
  { former: '1.36.1', running: '1.36.1', installed: '1.37.3', cluster: '1.37.3', isReplaced: true },
  { former: '1.37.3', running: '1.37.4', installed: '1.37.4', cluster: '1.37.3', isReplaced: true },
  { former: '1.37.3', running: '1.37.3', installed: undefined, cluster: '1.37.3', isReplaced: true },
])('kubelet after a patch: %j', ({ former, running, installed, cluster, isReplaced }) => {
  const node = { ...newNode({ name: 'a', address: '' }), versions: [running], installedKubelet: installed }

  expect(isKubeletReplaced(node, former, cluster)).toBe(isReplaced)
})

/** Of the other masters, `+` works, `e` has only etcd, and `-` has nothing. */
test.each([
  ['', true],
  ['+', true],
  ['++', false],
  ['+e', false],
  ['+-', true],
  ['ee', true],
  ['+ee-', false],
  ['++--', true],
])('beside "%s", a master is needed: %s', (others, isNeeded) => {
  const voters = [...`+${others}`].map((state, at) => ({
    name: `m${at}`,
    serves: state !== '-',
    isReady: state === '+',
  }))

  expect(whyNeeded(voters, 'm0') !== undefined).toBe(isNeeded)
})
