import { expect, test } from 'vitest'
import { withParallelUpgrades, workerBatchSize } from '../../../src/core/plan/max-unavailable.ts'
import type { PlanStep } from '../../../src/core/steps.ts'
import { batches } from '../../../src/operations/run-steps.ts'

test.each([
  [10, undefined, 1],
  [10, 3, 3],
  [10, '25%', 2],
  [3, '10%', 1],
  [100, '29%', 29],
  [4, '100%', 4],
])('of %i workers, %s means %i at once', (workers, most, expected) => {
  expect(workerBatchSize(workers, most)).toBe(expected)
})

const step = (name: string, more = {}) =>
  ({ action: 'upgrade-node', nodes: [name], where: name, reason: '', votersAfter: 3, ...more }) as PlanStep

test('only the upgrades of workers run at the same time, after the first has gone alone', () => {
  const steps = [
    step('settings', { action: 'configure-host' }),
    ...['a', 'b'].map((name) => step(name, { votersMeanwhile: 2 })),
    ...['c', 'd', 'e', 'f'].map((name) => step(name)),
    step('agent', { action: 'start-agent' }),
  ]

  const together = batches(withParallelUpgrades(steps, 2)).map((batch) =>
    batch.map(({ where }) => where).join('+'),
  )

  expect(together).toEqual(['settings', 'a', 'b', 'c', 'd+e', 'f', 'agent'])
  expect(withParallelUpgrades(steps, 1)).toEqual(steps)
})
