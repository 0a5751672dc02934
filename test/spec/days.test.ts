import { expect, test } from 'vitest'
import { durationMs } from '../../src/cli/options.ts'
import { load } from '../operations/charts/support.ts'

test.each([
  ['3d', '72h', []],
  ['1d12h', '24h12h', []],
  ['3m', '3m', ['warning']],
  ['3 days', undefined, ['error']],
  [72, undefined, ['error']],
])('a retention of %s is stored as %s, which earlier agents can read', (retention, stored, severities) => {
  const { declaration, problems } = load({ recycleBin: { retention } })

  expect(declaration?.cluster.spec.recycleBin.retention).toBe(stored)
  expect(problems.flatMap(({ path, severity }) => (path.includes('retention') ? severity : []))).toEqual(
    severities,
  )
})

test('flags accept days', () => {
  expect(durationMs('1d2h')).toBe(26 * 3_600_000)
})
