import { expect, test } from 'vitest'
import { beyondHandOver, beyondOverload } from './e2e/support/overload.ts'

const status = (message: string) => `500 {"kind":"Status","status":"Failure","message":"${message}"}`
const lost = { fromMs: 60_000, toMs: 60_500, count: 4, reason: status('etcdserver: request timed out') }
const [starved, idle] = [() => true, () => false]

test('a test of outages excuses a time-out only on a starved host, while other writes were slow', () => {
  expect(beyondOverload({ runs: [lost], slowAtMs: [59_000] }, starved)).toEqual([])
  expect(beyondOverload({ runs: [lost], slowAtMs: [59_000] }, idle)).toEqual([lost])
  expect(beyondOverload({ runs: [lost], slowAtMs: [10_000] }, starved)).toEqual([lost])
})

test('it excuses requests that waited on a starved host, and were then cut off together', () => {
  const piled = { fromMs: 60_000, toMs: 71_000, count: 85, reason: 'socket hang up', waitedMs: 11_500 }
  expect(beyondOverload({ runs: [piled], slowAtMs: [59_000] }, starved)).toEqual([])
  expect(beyondOverload({ runs: [piled], slowAtMs: [59_000] }, idle)).toEqual([piled])
})

test.each([
  { ...lost, reason: 'connect ECONNREFUSED 10.0.0.1:6443' },
  { ...lost, reason: '403 forbidden' },
  { ...lost, reason: status('failed calling webhook') },
  { ...lost, toMs: 75_000 },
])('it excuses no other failure: $reason until $toMs', (run) => {
  expect(beyondOverload({ runs: [run], slowAtMs: [59_000] }, starved)).toEqual([run])
})

test('it excuses the writes of three hand-overs, but not those of a fourth or of an election', () => {
  const reason = status('rpc error: code = Unknown desc = raft proposal dropped')
  const refused = { fromMs: 60_000, toMs: 60_000, count: 1, reason }
  const four = [0, 1, 2, 3].map((step) => ({ ...refused, fromMs: step * 9_000, toMs: step * 9_000 }))
  const other = { ...refused, reason: 'connect ECONNREFUSED 10.0.0.1:6443' }
  expect(beyondHandOver([refused, other])).toEqual([other])
  expect(beyondHandOver(four)).toEqual([four[3]])
  expect(beyondHandOver([lost])).toEqual([lost])
})
