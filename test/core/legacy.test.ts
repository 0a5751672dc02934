import { expect, test } from 'vitest'
import type { Machine } from '../../src/core/inventory.ts'
import { legacyProblems } from '../../src/core/legacy.ts'
import type { PlanStep } from '../../src/core/steps.ts'
import type { UserData } from '../../src/core/user-data.ts'
import { declare } from '../operations/support.ts'

const declaration = declare()
const { kubernetesVersion } = declaration.cluster.spec
const settings = { nodeLabels: {}, taints: [] }
const leaves: PlanStep = {
  where: '',
  reason: '',
  action: 'remove-member',
  seat: 'c',
  group: 'master-c',
  machine: 'm',
  voters: 2,
}

function refused(userData: Partial<UserData>, steps: PlanStep[]): string[] {
  const machine = { id: 'm', role: 'master', userData: { kubernetesVersion, ...userData } } as Machine
  return legacyProblems(declaration, { machines: [machine] }, steps).map(({ path }) => path)
}

test('a legacy machine blocks an upgrade of Kubernetes and its own removal from etcd, but nothing else', () => {
  expect(refused({}, [])).toEqual([])
  expect(refused({ kubernetesVersion: '1.30.0' }, [])).toEqual(['cluster.spec.kubernetesVersion'])
  expect(refused({}, [leaves])).toEqual(['groups'])
  expect(refused({ kubernetesVersion: '1.30.0', settings }, [leaves])).toEqual([])
})
