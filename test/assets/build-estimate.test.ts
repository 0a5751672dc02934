import { expect, test } from 'vitest'
import { buildEstimate, secondsLeft } from '../../src/assets/build-estimate.ts'

const large = { name: 'large', cost: { processorSeconds: 1000, packages: 1000 } }
const small = { name: 'small', cost: { processorSeconds: 200, packages: 100 } }

test('the guess from the number of processors gives way to the measured speed', () => {
  expect(secondsLeft({ done: 0, left: 1200, elapsedSeconds: 0, processors: 4 })).toBe(300)

  const onSlowHost = secondsLeft({ done: 900, left: 300, elapsedSeconds: 1800, processors: 4 })
  expect(onSlowHost).toBeGreaterThan(0.9 * 600)
  expect(onSlowHost).toBeLessThanOrEqual(600)
})

test('the time left includes later builds, and not the time that downloads took', () => {
  let seconds = 0
  const estimate = buildEstimate([large, small], { now: () => seconds * 1000, processors: 2 })

  const first = estimate(large)
  expect(first(0)).toBe('about 10 min left')
  seconds = 900
  expect(first(1)).toBe('about 10 min left')
  seconds += 225
  expect(first(500)).toBe('about 6 min left')
  seconds += 275
  const second = estimate(small)
  expect(second(0)).toBe('about 2 min left')
  seconds += 90
  expect(second(5000)).toBe('less than a minute left')
})
