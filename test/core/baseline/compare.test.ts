import { expect, test } from 'vitest'
import { resumedBaseline, testsDueOn } from '../../../src/core/baseline/baseline.ts'
import { compareWorkload } from '../../../src/core/baseline/compare.ts'
import { effectOf, isRepair, isWayBack } from '../../../src/core/baseline/effects.ts'

const nowMs = 1_000_000
const before = { revision: '1', desired: 3, ready: 3 }
const pod = (changes = {}) => ({ isReady: true, hasStarted: true, steadyAtMs: 0, ...changes })
const crashing = pod({ isReady: false })
const unscheduled = pod({ isReady: false, hasStarted: false })

test.each([
  ['nothing has changed', {}, {}, 'fine'],
  [
    'one pod crashed before, and now all do',
    { crashing: 1 },
    { ready: 0, pods: [crashing, crashing, crashing] },
    'short',
  ],
  ['few replicas were ready, and none is after a scale-down', { desired: 10 }, { ready: 0 }, 'short'],
  [
    'a restart has not fixed what stopped the change',
    { hasRegressed: true },
    { revision: '2', ready: 0 },
    'short',
  ],
  ['a replica is missing', {}, { ready: 2 }, 'short'],
  ['an autoscaler has removed replicas', {}, { desired: 1, ready: 1 }, 'fine'],
  ['an autoscaler has added replicas that are not ready', {}, { desired: 9 }, 'fine'],
  ['it has scaled down, and the last replica is not ready', {}, { desired: 1, ready: 0 }, 'short'],
  ['it was down before', { ready: 0 }, { ready: 0 }, 'fine'],
  ['it was partly down, and has lost another replica', { ready: 2 }, { ready: 1 }, 'short'],
  ['a DaemonSet with a dead node has lost a healthy one', { ready: 2 }, { desired: 2, ready: 1 }, 'fine'],
  ['it goes on crashing', { crashing: 3 }, { ready: 0, pods: [crashing, crashing, crashing] }, 'fine'],
  ['it crashed, and now is not scheduled', { crashing: 3 }, { pods: [pod(), pod(), unscheduled] }, 'short'],
  [
    'a pod has only just started',
    {},
    { pods: [pod(), pod(), pod({ steadyAtMs: nowMs + 5_000 })] },
    'unsteady',
  ],
  [
    'only an extra pod is new',
    {},
    { desired: 4, pods: [pod(), pod(), pod(), pod({ steadyAtMs: nowMs + 1 })] },
    'fine',
  ],
  [
    "a node's clock is an hour ahead",
    {},
    { pods: [pod(), pod(), pod({ steadyAtMs: nowMs + 3_600_000 })] },
    'fine',
  ],
  ['someone else has deployed a broken version', {}, { revision: '2', ready: 0 }, 'redeployed'],
  ['Holdfast has deployed a broken version', { isOwn: true }, { revision: '2', ready: 2 }, 'short'],
  [
    "only old pods of Holdfast's rollout are ready",
    { isOwn: true },
    { revision: '2', isRollingOut: true },
    'rolling-out',
  ],
])('when %s', (_, former, present, state) => {
  const now = { ...before, isRollingOut: false, ...present }

  expect(compareWorkload({ ...before, ...former }, now, { nowMs, awaitsRollouts: true }).state).toBe(state)
})

test('a rerun keeps the higher count, even after a restart of the workload, and adds new workloads', () => {
  const stored = { workloads: { damaged: before, healed: { ...before, ready: 1 }, deleted: before } }
  const workloads = { damaged: { ...before, revision: '2', ready: 0 }, healed: before, added: before }

  expect(resumedBaseline(stored, { workloads }).workloads).toEqual({
    damaged: before,
    healed: before,
    added: before,
  })
})

test('a node must pass what it passed before, and a new one what any node passed', () => {
  const passed = { a: ['pods'], b: ['pods', 'dns'] }

  expect(['a', 'b', 'constructor'].map((node) => testsDueOn({ passed }, node).join())).toEqual([
    'pods',
    'pods,dns',
    'pods,dns',
  ])
})

const reboot = (node: string) => ({ action: 'reboot-host', where: node, nodes: [node] })
const chart = (release: string) => ({ action: 'upgrade-chart', where: release, release })
const unfinished = {
  nodes: { a: true, b: true, c: true },
  changed: ['a'],
  pending: ['reboot-host b', 'upgrade-chart next'],
}

test('a repair takes only unhealthy nodes', () => {
  const batches = [[reboot('sick')], [reboot('a')], [reboot('sick'), reboot('a')], [chart('first')]]

  expect(batches.map((batch) => isRepair(effectOf(batch), ['sick']))).toEqual([true, false, false, false])
})

test.each([
  ['a node that the unfinished change has taken', reboot('a'), true],
  ['a machine that it has added', { action: 'replace-machine', where: 'd', machine: 'd' }, true],
  ['a chart that it has upgraded', chart('first'), true],
  ['its next node', reboot('b'), false],
  ['its next chart', chart('next'), false],
  ['a node that it had left out', reboot('c'), false],
])('changing %s', (_, step, expected) => {
  expect(isWayBack(effectOf([step]), unfinished)).toBe(expected)
})

test('a step counts unless it is known to be harmless', () => {
  const grow = { action: 'set-group', where: 'nodes' }

  expect(effectOf([{ action: 'store-spec', where: 'spec' }])).toBeUndefined()
  expect(effectOf([{ action: 'step-of-another-cloud', where: 'x' }])).toBeDefined()
  expect(effectOf([grow], false)).toBeUndefined()
  expect(effectOf([{ ...grow, removes: ['a'] }], false)).toMatchObject({ takes: ['a'], changes: [] })
})
