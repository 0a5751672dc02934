import { expect, test } from 'vitest'
import { fasterVoter, meanSyncMs } from '../../../src/core/quorum/slow-disk.ts'

test.each([
  ['the fastest voter takes over', 300, [20, 5], 5],
  ['a fast leader stays', 50, [1, 1], undefined],
  ['so does one whose peers are nearly as slow', 300, [200, 90], undefined],
  ['a voter that syncs nothing is no candidate', 300, [undefined, 30], 30],
  ['a leader that syncs nothing is not judged', undefined, [1, 1], undefined],
])('%s', (_, leaderMs, others, chosen) => {
  expect(
    fasterVoter(
      leaderMs,
      others.map((meanMs) => ({ meanMs })),
    )?.meanMs,
  ).toBe(chosen)
})

test('the mean is that of the last interval, and a restart gives none', () => {
  expect(meanSyncMs({ count: 1000, seconds: 1 }, { count: 1010, seconds: 3 })).toBe(200)
  expect(meanSyncMs({ count: 1000, seconds: 1 }, { count: 10, seconds: 3 })).toBeUndefined()
})
