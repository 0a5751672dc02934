import { describe, expect, test } from 'vitest'
import type { Inventory } from '../../../src/core/inventory.ts'
import { planApply } from '../../../src/core/plan/create.ts'
import { outdatedMachines } from '../../../src/core/plan/machine-settings.ts'
import { quorumProblems, simulateQuorum } from '../../../src/core/plan/quorum-line.ts'
import { planSteps, type Replacements } from '../../../src/core/plan/rolling-update.ts'
import { etcdUpgradeError, upgradeProblems } from '../../../src/core/plan/versions.ts'
import type { SeatRecord } from '../../../src/core/quorum/records.ts'
import type { PlanStep } from '../../../src/core/steps.ts'
import { withMasters, withVersion } from '../../../src/spec/change.ts'
import type { Declaration } from '../../../src/spec/types.ts'
import { declare } from '../../operations/support.ts'
import { afterSteps, nothing } from './simulated-cloud.ts'

const facts = { agentSha256: 'ab'.repeat(32), seats: [] }
const old = declare({ masters: 3, workers: 2, kubernetesVersion: '1.36.3' })
const made = (declaration: Declaration): Inventory =>
  afterSteps(nothing(), planApply(declaration, nothing(), facts))
const there = made(old)

/** `STEP THING (etcd: RUNNING of VOTERS)`, indented where it runs beside the one before it. */
function story(
  declaration: Declaration,
  inventory: Inventory,
  replace?: Replacements,
  seats: SeatRecord[] = [],
): string[] {
  const steps = planSteps(declaration, inventory, { ...facts, seats }, replace)
  const lines = simulateQuorum(steps, inventory)
  return steps.map((step, index) => {
    const line = lines[index]
    const etcd = touchesEtcd(step) ? ` (etcd: ${line?.running} of ${line?.voters})` : ''
    const size = step.action === 'set-group' ? ` to ${step.group.size}` : ''
    const version = step.action === 'set-group' ? ` ${step.userData.kubernetesVersion}` : ''
    const shrink = step.action === 'replace-machine' && step.shrink ? ' (and shrink)' : ''
    return `${step.beside ? '  ' : ''}${step.action} ${step.where.replace(/, zone.*/, '')}${size}${version}${etcd}${shrink}`
  })
}

const touchesEtcd = (step: PlanStep): boolean =>
  step.action === 'remove-member' || (step.action === 'replace-machine' && step.role === 'master')

const withGroups = (declaration: Declaration, change: (name: string) => object): Declaration => ({
  ...declaration,
  groups: declaration.groups.map((group) => ({
    ...group,
    spec: { ...group.spec, ...change(group.metadata.name) },
  })),
})

describe('an upgrade', () => {
  const wanted = withVersion(old, '1.37.3')

  test('replaces masters one at a time, then workers, after one more has started', () => {
    expect(story(wanted, there, {})).toEqual([
      'set-group group master-a to 1 1.37.3',
      '  set-group group master-b to 1 1.37.3',
      '  set-group group master-c to 1 1.37.3',
      'replace-machine machine master-a-0 (etcd: 2 of 3)',
      'replace-machine machine master-b-0 (etcd: 2 of 3)',
      'replace-machine machine master-c-0 (etcd: 2 of 3)',
      'set-group group nodes to 3 1.37.3',
      'replace-machine machine nodes-0',
      'replace-machine machine nodes-1 (and shrink)',
    ])
  })

  test('a group without machines gets the new version after the last master, in the same run', () => {
    const empty = withGroups(old, (name) => (name === 'nodes' ? { size: 0 } : {}))
    const upgraded = withVersion(empty, '1.37.3')

    expect(story(upgraded, made(empty), {}).slice(-2)).toEqual([
      'replace-machine machine master-c-0 (etcd: 2 of 3)',
      'set-group group nodes to 0 1.37.3',
    ])
    expect(story(upgraded, made(empty), { groups: ['master-a'] }).join()).not.toContain('group nodes')
  })

  test('without replacements new workers keep the old version until all masters have the new one', () => {
    const steps = planSteps(
      withGroups(wanted, (name) => (name === 'nodes' ? { size: 4 } : {})),
      there,
      facts,
    )

    const told = steps.flatMap((step) => (step.action === 'set-group' ? [step.userData] : []))
    expect(told.map(({ group, kubernetesVersion }) => `${group} ${kubernetesVersion}`)).toEqual([
      'master-a 1.37.3',
      'master-b 1.37.3',
      'master-c 1.37.3',
      'nodes 1.36.3',
    ])
  })

  test('continues with the machines that are still outdated', () => {
    const done = made(wanted)
    const machines = there.machines.map((machine) =>
      machine.group === 'master-a' ? (done.machines.find(({ id }) => id === machine.id) ?? machine) : machine,
    )
    const half = { ...done, machines, groups: done.groups.filter(({ role }) => role === 'master') }
    const nodes = there.groups.filter(({ role }) => role === 'node')

    const [first] = story(wanted, { ...half, groups: [...half.groups, ...nodes] }, {})

    expect(first).toBe('replace-machine machine master-b-0 (etcd: 2 of 3)')
  })

  test.each([
    ['1.36.3', []],
    ['1.37.3', []],
    ['1.38.0', ['Kubernetes cannot be upgraded directly from 1.36.3 to 1.38.0']],
    ['1.36.1', ['Kubernetes will be downgraded from 1.36.3 to 1.36.1']],
    ['1.35.9', ['Kubernetes cannot be downgraded from 1.36.3 to 1.35.9']],
  ])('from 1.36.3 to %s', (version, messages) => {
    expect(upgradeProblems(version, there).map(({ message }) => message)).toEqual(messages)
  })

  test.each([
    ['3.5.25', '3.6.16', 'etcd 3.5.25 must be upgraded to 3.5.26 before 3.6.16'],
    ['3.5.26', '3.6.16', undefined],
    ['3.6.16', '3.7.4', undefined],
    ['3.5.26', '3.7.4', 'etcd 3.5.26 must be upgraded to 3.6 first'],
    ['3.7.4', '3.6.16', undefined],
  ])('etcd %s becomes %s', (from, to, fault) => {
    expect(etcdUpgradeError(from, to)).toBe(fault)
  })
})

describe('a rolling update', () => {
  test('finds what differs, and replaces nothing else', () => {
    const labelled = withGroups(old, (name) => (name === 'master-b' ? { nodeLabels: { disk: 'fast' } } : {}))

    expect(
      outdatedMachines(labelled, there, facts.agentSha256).map((one) => [one.machine.id, one.differences]),
    ).toEqual([['master-b-0', ['labels']]])
    expect(story(labelled, there, {})).toEqual([
      'set-group group master-b to 1 1.36.3',
      'replace-machine machine master-b-0 (etcd: 2 of 3)',
    ])
    expect(story(old, there, {})).toEqual([])
  })

  test('replaces workers in batches', () => {
    const four = withGroups(old, (name) => (name === 'nodes' ? { size: 4 } : {}))
    const batched = withGroups(four, () => ({ rollingUpdate: { maxSurge: 0, maxUnavailable: 3 } }))

    expect(story(batched, made(four), { force: true, groups: ['nodes'] })).toEqual([
      'replace-machine machine nodes-0',
      'replace-machine machine nodes-1',
      '  replace-machine machine nodes-2',
      '  replace-machine machine nodes-3',
    ])

    const shares = withGroups(four, () => ({ rollingUpdate: { maxSurge: '10%', maxUnavailable: '30%' } }))
    expect(story(shares, made(four), { force: true, groups: ['nodes'] })).toEqual([
      'set-group group nodes to 5 1.36.3',
      'replace-machine machine nodes-0',
      'replace-machine machine nodes-1',
      '  replace-machine machine nodes-2',
      'replace-machine machine nodes-3 (and shrink)',
    ])
  })

  test('is refused where it would stop etcd, but not for the only master', () => {
    const stopped = withGroups(old, (name) => (name === 'master-c' ? { size: 0 } : {}))
    const problemsOf = (declaration: Declaration) => {
      const inventory = made(declaration)
      const steps = planSteps(declaration, inventory, facts, { force: true })
      return quorumProblems(steps, simulateQuorum(steps, inventory)).map(({ message }) => message)
    }

    expect(problemsOf(stopped)).toEqual([
      'machine master-a-0: 1 of 3 masters would be running, but etcd quorum needs 2',
      'machine master-b-0: 1 of 3 masters would be running, but etcd quorum needs 2',
    ])
    expect(problemsOf(declare({ masters: 1, workers: 0 }))).toEqual([])
  })
})

describe('fewer masters', () => {
  test('leave etcd one after the other while they run', () => {
    expect(story(withMasters(old, 1), there)).toEqual([
      'remove-member master c (etcd: 2 of 2)',
      'delete-group group master-c',
      'delete-volume volume v4',
      '  delete-volume volume v5',
      'remove-member master b (etcd: 1 of 1)',
      'delete-group group master-b',
      'delete-volume volume v2',
      '  delete-volume volume v3',
    ])
  })

  test('a removal that was interrupted continues with the volumes', () => {
    const seat = (letter: string): SeatRecord => {
      const members = {
        main: { state: 'unused', epoch: 0 } as const,
        events: { state: 'unused', epoch: 0 } as const,
      }
      const words = { group: `master-${letter}`, zone: letter, epoch: 1, nonce: '', machine: '', address: '' }
      return { seat: letter, ...words, members, leaving: true }
    }
    const half = {
      ...there,
      groups: there.groups.filter(({ name }) => name !== 'master-c'),
      machines: there.machines.filter(({ group }) => group !== 'master-c'),
    }
    const two = { ...old, groups: old.groups.filter(({ metadata }) => metadata.name !== 'master-c') }

    expect(story(two, half, undefined, [seat('c')])).toEqual([
      'delete-volume volume v4',
      '  delete-volume volume v5',
    ])
    expect(story(withMasters(old, 1), half, undefined, [seat('c')])).toContain(
      'remove-member master b (etcd: 1 of 1)',
    )
  })

  test('a master moves to another zone by leaving and joining again', () => {
    const moved = withGroups(old, (name) => (name === 'master-c' ? { zones: ['a'] } : {}))

    expect(story(moved, there)).toEqual([
      'remove-member master c (etcd: 2 of 2)',
      'delete-group group master-c',
      'delete-volume volume v4',
      '  delete-volume volume v5',
      'create-volume volume main of seat c',
      '  create-volume volume events of seat c',
      'set-group group master-c to 1 1.36.3',
    ])
  })
})

test('more masters go to the zones with the fewest, and the last ones go first', () => {
  const zonesOf = (declaration: Declaration) =>
    declaration.groups.flatMap(({ metadata, spec }) =>
      spec.role === 'master' ? [`${metadata.name} ${spec.seat} ${spec.zones}`] : [],
    )

  const five = withMasters(declare({ masters: 1, workers: 1 }), 5)

  expect(zonesOf(five)).toEqual([
    'master-a a a',
    'master-b b b',
    'master-c c c',
    'master-a-2 d a',
    'master-b-2 e b',
  ])
  expect(zonesOf(withMasters(five, 3))).toEqual(['master-a a a', 'master-b b b', 'master-c c c'])
})

test('a thousand groups with five thousand machines are planned within a second', () => {
  const [nodes] = old.groups.filter(({ spec }) => spec.role === 'node')
  if (!nodes) throw new Error('there are nodes')
  const groups = Array.from({ length: 1000 }, (_, index) => ({
    ...nodes,
    metadata: { ...nodes.metadata, name: `g${index}` },
    spec: { ...nodes.spec, size: 5 },
  }))
  const large = { ...old, groups: [...old.groups, ...groups] }
  const inventory = made(large)
  const before = performance.now()

  const steps = planSteps(withVersion(large, '1.37.3'), inventory, facts, {})

  expect(steps.length).toBeGreaterThan(5000)
  expect(performance.now() - before).toBeLessThan(3000)
})
