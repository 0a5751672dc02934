import { describe, expect, test } from 'vitest'
import { foldDeletion, foldSteps } from '../../../src/clouds/aws/steps.ts'
import type { CloudStep, PlanStep } from '../../../src/core/steps.ts'
import type { UserData } from '../../../src/core/user-data.ts'
import { declarationFromFlags } from '../../../src/spec/flags.ts'

const { declaration } = declarationFromFlags({
  name: 'try',
  zones: 'us-east-1a',
  masterCount: 1,
  nodeCount: 2,
})
if (!declaration) throw new Error('not declared')
const words = { where: 'it', reason: 'because' }
const actions = (steps: readonly PlanStep[]): string[] => steps.map(({ action }) => action)

describe('the steps of a plan on AWS', () => {
  test('are one deployment for everything that is new', () => {
    const steps: PlanStep[] = [
      { ...words, action: 'create-endpoint', port: 6443 },
      { ...words, action: 'delete-group', group: 'old' },
    ]

    const [stack, ...others] = foldSteps(declaration, steps, 'us-east-1', undefined)

    expect(others).toEqual([])
    expect(stack).toMatchObject({ action: 'apply-stack', changes: ['it: because', 'it: because'] })
  })

  test('a master leaves etcd before its group goes, and its volumes go last', () => {
    const steps: PlanStep[] = [
      { ...words, action: 'remove-member', seat: 'b', group: 'master-b', voters: 1 },
      { ...words, action: 'delete-group', group: 'master-b' },
      { ...words, action: 'delete-volume', volume: 'vol-1' },
    ]

    const folded = foldSteps(declaration, steps, 'us-east-1', [
      'delete AutoScaling::AutoScalingGroup master-b',
    ])

    expect(actions(folded)).toEqual(['remove-member', 'apply-stack', 'delete-volume'])
  })

  test('a node is uncordoned before others are drained', () => {
    const steps: PlanStep[] = [
      { ...words, action: 'uncordon-node', node: 'i-1' },
      { ...words, action: 'remove-member', seat: 'b', group: 'master-b', voters: 1 },
    ]

    expect(actions(foldSteps(declaration, steps, 'us-east-1', []))).toEqual([
      'uncordon-node',
      'remove-member',
    ])
  })

  describe('that replace workers', () => {
    const replace = {
      ...words,
      action: 'replace-machine',
      machine: 'i-1',
      group: 'nodes',
      role: 'node',
      shrink: true,
    } as const
    const resize = (size: number): PlanStep => ({
      ...words,
      action: 'set-group',
      group: { name: 'nodes', role: 'node', zones: [], size },
      userData: {} as UserData,
    })
    const fold = (steps: PlanStep[], changes: string[], given = declaration, size = 2) =>
      foldSteps(given, steps, 'us-east-1', changes, [{ name: 'nodes', role: 'node', zones: [], size }])

    test('come after the deployment, and start an additional machine first', () => {
      expect(fold([resize(3), replace], ['change it']).slice(1)).toEqual([resize(3), replace])
    })

    test('change no size that somebody else sets', () => {
      const { shrink, ...plain } = replace
      const { cluster, groups } = declaration
      const scaled = groups.map((group) => ({ ...group, spec: { ...group.spec, maxSize: 9 } }))
      const foreign = { ...cluster, spec: { ...cluster.spec, aws: { stack: 'Mine' } } }

      expect(fold([resize(3), replace], [], { cluster, groups: scaled })).toEqual([plain])
      expect(fold([resize(3), replace], [], { cluster: foreign, groups })).toEqual([plain])
    })

    test('make a group smaller before the deployment, which would not move pods first', () => {
      expect(actions(fold([resize(2)], ['change it'], declaration, 4))).toEqual(['set-group', 'apply-stack'])
    })

    test('leave no additional machine when they are interrupted', () => {
      expect(fold([resize(2)], [], declaration, 3)).toEqual([resize(2)])
      expect(fold([resize(2)], [], declaration, 2)).toEqual([])
    })
  })

  test('nothing changes where nothing differs', () => {
    expect(foldSteps(declaration, [], 'us-east-1', [])).toEqual([])
  })
})

describe('deleting a cluster on AWS', () => {
  const steps: CloudStep[] = [
    { ...words, action: 'delete-load-balancer', balancer: 'web' },
    { ...words, action: 'terminate-machine', machine: 'i-1' },
    { ...words, action: 'delete-volume', volume: 'vol-1' },
    { ...words, action: 'delete-network' },
  ]

  test('deletes what blocks the stack first, and data last', () => {
    const folded = foldDeletion(declaration.cluster, steps, true)

    expect(actions(folded)).toEqual(['delete-load-balancer', 'delete-stack', 'delete-volume'])
  })

  test.each([
    [true, ['delete-load-balancer', 'delete-leftovers', 'delete-stack']],
    [false, ['delete-load-balancer', 'delete-leftovers']],
  ])("deletes a load balancer's security group after it, if the stack exists: %s", (hasStack, expected) => {
    const leftovers = { targetGroups: [], securityGroups: ['sg-1'] }

    expect(actions(foldDeletion(declaration.cluster, steps.slice(0, 1), hasStack, leftovers))).toEqual(
      expected,
    )
  })

  test('leaves a stack of `cdk deploy` to the CDK', () => {
    const { metadata, spec } = declaration.cluster
    const foreign = { ...declaration.cluster, metadata, spec: { ...spec, aws: { stack: 'Mine' } } }

    expect(() => foldDeletion(foreign, steps, false)).toThrow('Mine')
    expect(actions(foldDeletion(foreign, steps.slice(2), false))).toEqual(['delete-volume'])
  })
})
