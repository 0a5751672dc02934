import { describe, expect, test } from 'vitest'
import { disruptionLock } from '../../../src/agent/actions/disruption-lock.ts'
import type { Remedy } from '../../../src/agent/actions/gate.ts'
import { openLock } from '../../../src/state/store/lock.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'
import { testGate } from './test-gate.ts'

type Agent = ReturnType<typeof testGate>

/** Observes every 5 s. @returns the seconds of the attempts, from the start of this stretch */
async function observe(
  { gate, clock }: Agent,
  minutes: number,
  evidence?: Partial<Remedy>,
): Promise<number[]> {
  const [startMs, attempts] = [clock.ms, []]
  const act = async () => attempts.push((clock.ms - startMs) / 1000)
  for (; clock.ms < startMs + minutes * 60_000; clock.ms += 5_000)
    await gate.attempt('restart-kubelet', evidence && { reason: 'it hangs', act, ...evidence })
  return attempts
}

test('an action without effect backs off, and the third attempt is the last', async () => {
  const agent = testGate()

  expect(await observe(agent, 180, {})).toEqual([0, 60, 180])
  expect(agent.events).toEqual(['ActionAbandoned'])
  expect([...agent.waiting]).toEqual([['automatic restart-kubelet', expect.stringContaining('it hangs')]])
})

test('the last attempt gets time to show its effect, and the report ends with the evidence', async () => {
  const agent = testGate()

  await observe(agent, 3.5, {})
  expect(agent.waiting.size).toBe(0)
  await observe(agent, 5, {})
  expect(agent.waiting.size).toBe(1)
  await observe(agent, 0.1)
  expect(agent.waiting.size).toBe(0)
})

test('evidence has to last, before the first attempt and after each one', async () => {
  const [agent, slow] = [testGate(), { afterMs: 150_000 }]

  expect([await observe(agent, 2, slow), await observe(agent, 1), await observe(agent, 2, slow)]).toEqual([
    [],
    [],
    [],
  ])
  expect(await observe(agent, 60, slow)).toEqual([30, 180, 330])
})

test('an effect that does not last is none', async () => {
  const agent = testGate()
  const attempts = []

  for (let round = 0; round < 6; round++)
    attempts.push(...(await observe(agent, 0.5, {})), ...(await observe(agent, 5)))

  expect(attempts).toHaveLength(3)
  await observe(agent, 10)
  expect(await observe(agent, 0.5, {})).toEqual([0])
})

test('other evidence starts over, but evidence that alternates does not', async () => {
  const agent = testGate()
  const attempts = []

  for (const cause of 'ababab') attempts.push((await observe(agent, 30, { cause })).length)

  expect(attempts).toEqual([3, 3, 0, 0, 0, 0])
})

test('a restarted agent does not start over, and a damaged file does not stop it', async () => {
  const first = testGate()
  await observe(first, 2, {})

  expect(await observe(testGate({}, first.clock, first.disk), 60, {})).toHaveLength(1)
  expect(await observe(testGate({}, { ms: 0 }, { text: '{"restart-ku' }), 60, {})).toHaveLength(3)
})

test('a failure counts and is reported until the next attempt, but a failed preparation does not count', async () => {
  const { gate, clock, waiting } = testGate()
  const failing = () => Promise.reject(new Error('no space'))
  const attempt = (remedy: object) =>
    gate.attempt('restart-kubelet', { reason: 'it hangs', act: failing, ...remedy })

  for (let round = 0; round < 5; round++)
    await expect(attempt({ prepare: failing })).rejects.toThrow(/^no space/)
  for (const seconds of [0, 5, 60, 180]) {
    clock.ms = seconds * 1000
    await expect(attempt({})).rejects.toThrow('could not restart kubelet: no space')
  }
  clock.ms += 60_000
  await attempt({})

  expect(waiting.get('automatic restart-kubelet')).toContain('no space')
})

test('a dry run reports once what it would do, and does nothing', async () => {
  const agent = testGate({ isDryRun: async () => true })

  expect(await observe(agent, 60, { prepare: () => expect.unreachable() })).toEqual([])
  expect(await agent.gate.permits('fence-host', 'x is unreachable')).toBe(false)

  expect(agent.events).toEqual(['ActionSkipped', 'ActionSkipped'])
  expect([...agent.waiting.values()]).toEqual([
    'would restart kubelet: it hangs',
    'would fence a host: x is unreachable',
  ])
  await observe(agent, 0.1)
  await agent.gate.permits('fence-host', undefined)
  expect(agent.waiting.size).toBe(0)
})

test('a pause is reported after an hour, whatever its reasons were', () => {
  const { gate, clock, events, waiting } = testGate()
  const at = (minutes: number, reason?: string): number => {
    clock.ms = minutes * 60_000
    gate.notePause(reason)
    return waiting.size
  }

  expect([
    at(0, 'a'),
    at(59, 'a'),
    at(60),
    at(61, 'a'),
    at(120, 'b'),
    at(121, 'b'),
    at(122, 'b'),
    at(123),
  ]).toEqual([0, 0, 0, 0, 0, 1, 1, 0])
  expect(events).toEqual(['AgentPaused'])
})

describe('masters', () => {
  function masters() {
    const [store, renewed, broken] = [openMemoryStore(), [] as string[], new Set<string>()]
    const start = (name: string) => {
      const lock = disruptionLock(
        openLock(store, 'farm/lock.json', { holder: name, termMs: 600_000 }),
        async () => !broken.has(name),
        { everyMs: 5, healthyChecks: 2 },
      )
      const agent = testGate({ lock })
      const act = async () => renewed.push(name) && broken.add(name)
      const renew = (isUrgent = false) =>
        agent.gate.attempt('renew-certificates', { reason: 'old', isUrgent, act })
      return { ...agent, renew }
    }
    return { renewed, broken, all: ['a', 'b', 'c'].map(start) }
  }

  test('are disrupted one at a time, and the next waits until the last works again', async () => {
    const { renewed, broken, all } = masters()
    const round = () => Promise.all(all.map(({ renew }) => renew()))

    for (let count = 0; count < 5; count++) await round()
    expect(renewed).toHaveLength(1)

    broken.clear()
    await expect.poll(() => round().then(() => renewed.length)).toBe(2)
    expect(new Set(renewed).size).toBe(2)
    broken.clear()
  })

  test('need no lock if they do not work or cannot wait, and report a long wait', async () => {
    const { renewed, broken, all } = masters()
    const [a, b, c] = all
    await a.renew()
    await b.renew()
    b.clock.ms = 3_600_000
    await b.renew()
    expect([...b.waiting.values()]).toEqual([expect.stringContaining('a has not recovered')])

    broken.add('c')
    await Promise.all([b.renew(true), c.renew()])

    expect(renewed.toSorted()).toEqual(['a', 'b', 'c'])
    expect(b.waiting.size).toBe(0)
    broken.clear()
  })
})
