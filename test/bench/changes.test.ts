import { expect, test } from 'vitest'
import { failedTwice } from '../../bench/changes.ts'

/** A request every 50 ms for five seconds. Those that are sent during the stall time out after a second. */
const stalled = (fromMs, untilMs) =>
  Array.from({ length: 100 }, (_, index) => {
    const startedMs = 50 * index
    const fails = startedMs >= fromMs && startedMs < untilMs
    const end = fails ? { endedMs: startedMs + 1000 } : { endedMs: startedMs + 10, status: 201 }
    return { name: `w-${index}`, scheduledMs: startedMs, startedMs, ...end }
  })

test('a stall that ends before the retries loses no request', () => {
  expect(failedTwice(stalled(1000, 1300))).toBe(0)
})

test('a longer stall loses the requests whose retries meet it too', () => {
  expect(failedTwice(stalled(1000, 2300))).toBe(6)
})

test('a failure at the end counts as lost, because no retry shows otherwise', () => {
  expect(failedTwice(stalled(4950, 5000))).toBe(1)
})
