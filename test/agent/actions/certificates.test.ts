import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { certificateKeeper } from '../../../src/agent/certificates/keep-certificates.ts'
import { testGate } from './test-gate.ts'

const [minuteMs, dayMs] = [60_000, 86_400_000]

beforeEach(() => void vi.useFakeTimers({ toFake: ['Date', 'performance'] }))
afterEach(() => void vi.useRealTimers())

/** A master with one certificate of this age. Like kubeadm, it dates a new one by its own clock. */
function master(ageDays: number, { ca = {}, hasEffect = true } = {}) {
  const { gate, clock, events } = testGate()
  const authority = {
    name: 'ca.crt',
    fromMs: Date.now() - 400 * dayMs,
    toMs: Date.now() + 3000 * dayMs,
    ...ca,
  }
  const own = { fromMs: Date.now() - ageDays * dayMs, renewals: 0, problem: undefined, events }
  const keep = certificateKeeper(
    {
      async list() {
        const [toMs, dueMs] = [365, 255].map((days) => own.fromMs + days * dayMs)
        return [{ name: 'apiserver', fromMs: own.fromMs, toMs, dueMs, isBroken: false, ca: authority }]
      },
      async renew() {
        own.renewals += 1
        if (hasEffect) own.fromMs = Date.now() - 5 * minuteMs
      },
    },
    gate,
  )
  return Object.assign(own, {
    async pass(minutes: number): Promise<number> {
      for (let passed = 0; passed < minutes; passed++) {
        own.problem = await keep().catch((error) => error.message)
        vi.advanceTimersByTime(minuteMs)
        clock.ms += minuteMs
      }
      return own.renewals
    },
  })
}

const jump = (days: number) => vi.setSystemTime(Date.now() + days * dayMs)

test('an old certificate is renewed once, and a young one is not', async () => {
  expect([await master(260).pass(120), await master(240).pass(120)]).toEqual([1, 0])
})

test('a clock that is a month ahead for half an hour renews nothing', async () => {
  const host = master(240)
  await host.pass(1)

  jump(30)
  await host.pass(30)
  jump(-30)

  expect(await host.pass(120)).toBe(0)
})

test('what was issued under a clock that stayed ahead is replaced as soon as the clock is right', async () => {
  const host = master(240)
  jump(30)
  expect(await host.pass(90)).toBe(1)

  jump(-30)

  expect(await host.pass(2)).toBe(2)
  expect(host.fromMs).toBeLessThan(Date.now())
})

test('a host that wakes up with expired certificates waits only briefly', async () => {
  const host = master(100)
  jump(300)

  expect([await host.pass(2), await host.pass(2)]).toEqual([0, 1])
})

test.each([
  ['precedes ca.crt', -500, {}],
  ['ca.crt has expired', 4000, {}],
  ['ca.key is missing', 200, { missingKey: 'ca.key' }],
])('nothing is renewed if %s', async (why, days, ca) => {
  const host = master(100, { ca })
  jump(days)

  expect(await host.pass(180)).toBe(0)
  expect(host.problem).toContain(why)
})

test('a renewal without effect is given up, until the next day', async () => {
  const host = master(300.1, { hasEffect: false })

  expect(await host.pass(600)).toBe(3)
  expect(host.events).toEqual(['ActionAbandoned'])
  expect(await host.pass(24 * 60)).toBe(6)
})
