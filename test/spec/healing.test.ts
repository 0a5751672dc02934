import { expect, test } from 'vitest'
import { clusterWithDefaults } from '../../src/spec/defaults.ts'
import { healingOf, withHealing, zoneProblems } from '../../src/spec/healing.ts'
import { declarationWith } from '../core/healing/declared.ts'

const { cluster: silent } = declarationWith('abc')

test('an existing cluster heals only if it declares a spare or `repair`', () => {
  const defaults = { isEnabled: true, afterMs: 300_000, bootMs: 600_000 }

  expect(healingOf(silent.spec)).toBeUndefined()
  expect(healingOf(declarationWith('abc+d').cluster.spec)).toEqual(defaults)
  expect(healingOf({ ...silent.spec, repair: { after: '1m' } })).toEqual({ ...defaults, afterMs: 60_000 })
})

test('zones that would count as different by mistake are reported', () => {
  const zones = ['rack-1', 'rack-1', 'Rack-1', 'rack-1 ', '', 'rack-2', undefined]

  expect(
    zoneProblems(zones.map((zone) => ({ zone }))).map(({ severity, path }) => `${severity} ${path}`),
  ).toEqual([
    'warning cluster.spec.hosts[2].zone',
    'error cluster.spec.hosts[3].zone',
    'error cluster.spec.hosts[4].zone',
  ])
})

test('a new cluster heals unless it declares otherwise, even with a spare', () => {
  const { cluster: off } = declarationWith('abc+d', { repair: { enabled: false } })

  expect(healingOf(withHealing(silent).spec)?.isEnabled).toBe(true)
  expect(healingOf(withHealing(off).spec)?.isEnabled).toBe(false)
})

test('a file that replaces a declaration keeps its `repair`, unless it has one of its own', () => {
  const present = { ...silent.spec, repair: { after: '1m' } }
  const { cluster: off } = declarationWith('abc', { repair: { enabled: false } })

  expect(clusterWithDefaults(silent, { present }).spec.repair).toEqual({ after: '1m' })
  expect(clusterWithDefaults(off, { present }).spec.repair).toEqual({ enabled: false })
})
