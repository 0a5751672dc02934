import { expect, test } from 'vitest'
import { binPoliciesFor } from '../../src/agent/addons/recycle-bin-policies.ts'

test.each([
  ['1.29.15', []],
  ['1.30.0', ['Validating']],
  ['1.35.4', ['Validating']],
  ['1.36.0', ['Validating', 'Mutating']],
])('Kubernetes %s gets only the admission policies that it serves: %j', (version, kinds) => {
  expect([...new Set(binPoliciesFor(version).map(({ kind }) => kind.split('Admission')[0]))]).toEqual(kinds)
})
