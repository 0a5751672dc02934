import { expect, test } from 'vitest'
import { beyondOneElection } from './e2e/support/election.ts'

const status = (message: string) => `500 {"kind":"Status","status":"Failure","message":"${message}"}`
const lost = { fromMs: 10_000, toMs: 10_500, count: 4, reason: status('etcdserver: request timed out') }
const [starved, idle] = [() => true, () => false]

test('a test of outages excuses one election, and only on a starved host', () => {
  const second = { ...lost, fromMs: 40_000, toMs: 40_500 }

  expect(beyondOneElection([lost], starved)).toEqual([])
  expect(beyondOneElection([lost], idle)).toEqual([lost])
  expect(beyondOneElection([lost, second], starved)).toEqual([second])
})

test.each([
  { ...lost, reason: 'read ECONNRESET' },
  { ...lost, reason: status('failed calling webhook') },
  { ...lost, toMs: 15_000 },
])('it excuses no other failure: $reason until $toMs', (run) => {
  expect(beyondOneElection([run], starved)).toEqual([run])
})
