import { join } from 'node:path'
import { expect, test } from 'vitest'
import { passBudgetSeconds, passSeconds, secondsOnFastHost } from '../../scripts/soak/budget.ts'
import { readLedger } from '../../scripts/soak/checkout.ts'

const slow = 10.92

test('a whole pass of the soak fits into its budget', () => {
  const ledger = readLedger(join(import.meta.dirname, '../..'))

  expect(Object.keys(ledger)).not.toEqual([])
  expect(passSeconds(ledger), 'Shorten or remove a soak test').toBeLessThanOrEqual(passBudgetSeconds)
})

test.each([
  ['a busy slow host', { sampleMs: slow, cpuSeconds: 520 }, 100],
  ['a slow host that waits half of the time', { sampleMs: slow, cpuSeconds: 260 }, 180],
  ['a slow host that only waits', { sampleMs: slow, cpuSeconds: 0 }, 260],
  ['a file that ran next to another one', { sampleMs: slow, cpuSeconds: 520, ownSeconds: 130 }, 50],
  ['a host of unknown speed', { cpuSeconds: 520 }, 260],
  ['a faster host', { sampleMs: 3, cpuSeconds: 520 }, 260],
  ['a failure that ended the file early', { sampleMs: slow, cpuSeconds: 520, lastPassSeconds: 520 }, 200],
])('260 seconds are converted for %s', (_, entry, seconds) => {
  expect(secondsOnFastHost({ seconds: 260, ...entry }, true)).toBeCloseTo(seconds)
})

test.each([
  ['only waits', { cpuSeconds: 0 }, 170],
  ['keeps one core busy', { cpuSeconds: 340 }, 200],
  ['keeps both cores busy', { cpuSeconds: 680 }, 340],
  ['already ran next to another one', { cpuSeconds: 340, ownSeconds: 170 }, 170],
  ['only waits, and lost its neighbor halfway', { cpuSeconds: 0, ownSeconds: 255 }, 170],
])('a file of 340 seconds that %s shares the host with another one', (_, entry, seconds) => {
  expect(secondsOnFastHost({ seconds: 340, ...entry }, false)).toBeCloseTo(seconds)
})

test('conformance and the virtual machines count apart, and a file that judges speed counts in full', () => {
  const areas = ['conformance', 'vm', 'hosts-vm', 'commands', 'recovery']
  const entries = areas.map((area) => [`test/soak/${area}/one.test.ts`, { seconds: 10, cpuSeconds: 0 }])

  expect(passSeconds(Object.fromEntries(entries))).toBe(10 + 5)
})
