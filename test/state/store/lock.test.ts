import { setTimeout as sleep } from 'node:timers/promises'
import { beforeEach, describe, expect, test, vi } from 'vitest'
import { type HeldLock, openLock, type StoreLock } from '../../../src/state/store/lock.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'
import { type PutCondition, type StateStore, StoreUnavailableError } from '../../../src/state/store/store.ts'

const key = 'c/agent-locks/membership.json'
const termMs = 10_000
let now = 0
let store: StateStore
beforeEach(() => {
  now = 1_000_000
  store = openMemoryStore()
})

const contender = (holder: string, on = store): StoreLock =>
  openLock(on, key, { holder, termMs, nowMs: () => now })

async function take(lock: StoreLock): Promise<HeldLock> {
  const outcome = await lock.acquire()
  if (!outcome.acquired) throw new Error(`held by ${outcome.heldBy}`)
  return outcome.lock
}

describe('lock in the store', () => {
  test('one holds it, the other learns who', async () => {
    const lock = await take(contender('a'))

    expect(await contender('b').acquire()).toEqual({ acquired: false, heldBy: 'a' })
    expect(await lock.renew()).toBe(true)
  })

  test('not even its own holder gets it twice', async () => {
    await take(contender('a'))

    expect(await contender('a').acquire()).toMatchObject({ acquired: false })
  })

  test('given back it is free at once and leaves nothing', async () => {
    await (await take(contender('a'))).release()
    expect(await store.list('')).toEqual([])

    await take(contender('b'))
  })

  test('not renewed for a term it is taken; the former holder notices and cannot give it back', async () => {
    const former = await take(contender('a'))
    const waiting = contender('b')
    expect(await waiting.acquire()).toMatchObject({ acquired: false })
    now += termMs - 1
    expect(await waiting.acquire()).toMatchObject({ acquired: false })
    now += 1

    const lock = await take(waiting)

    expect(await former.renew()).toBe(false)
    await former.release()
    expect(await lock.renew()).toBe(true)
  })

  test('renewed within each term it is never taken', async () => {
    const lock = await take(contender('a'))
    const waiting = contender('b')

    for (let round = 0; round < 5; round += 1) {
      expect(await waiting.acquire()).toMatchObject({ acquired: false })
      now += termMs - 1
      expect(await lock.renew()).toBe(true)
    }
  })

  test.each([
    ['ahead', 1],
    ['behind', -1],
  ])('a holder whose clock is a year %s keeps it for a term, no longer and no shorter', async (_, years) => {
    const real = (holder: string) => openLock(store, key, { holder, termMs: 50 })
    vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + years * 365 * 86_400_000 })
    await take(real('a')).finally(() => vi.useRealTimers())
    const waiting = real('b')

    expect(await waiting.acquire()).toMatchObject({ acquired: false })
    await sleep(60)
    expect(await waiting.acquire()).toMatchObject({ acquired: true })
  })

  test('whoever has just started watches for a term of its own, however old the hold is', async () => {
    await take(contender('a'))
    now += 5 * termMs
    const waiting = contender('b')

    expect(await waiting.acquire()).toMatchObject({ acquired: false })
    now += termMs
    expect(await waiting.acquire()).toMatchObject({ acquired: true })
  })

  test('of a dead holder it is taken at once, of one that is alive never', async () => {
    await take(contender('a'))
    const knowing = (state: 'alive' | 'dead') =>
      openLock(store, key, { holder: 'b', termMs, nowMs: () => now, stateOf: async () => state })
    const patient = knowing('alive')

    await patient.acquire()
    now += 100 * termMs
    expect(await patient.acquire()).toMatchObject({ acquired: false })
    expect(await knowing('dead').acquire()).toMatchObject({ acquired: true })
  })

  test.each(['', 'null', '{}', 'not a lock'])('%j blocks it for one term only', async (text) => {
    await store.put(key, text)
    const waiting = contender('a')

    expect(await waiting.acquire()).toMatchObject({ acquired: false })
    now += termMs
    expect(await waiting.acquire()).toMatchObject({ acquired: true })
  })

  test('of 16 who try at once one gets it', async () => {
    const outcomes = await Promise.all(Array.from({ length: 16 }, (_, i) => contender(`m${i}`).acquire()))

    expect(outcomes.filter((outcome) => outcome.acquired)).toHaveLength(1)
  })

  test('of 16 who take and give back again and again only one has it at a time', async () => {
    let holders = 0
    let turns = 0
    const takeTurns = async (name: string) => {
      for (const lock = contender(name); turns < 50; ) {
        const outcome = await lock.acquire()
        if (!outcome.acquired) continue
        holders += 1
        expect(holders).toBe(1)
        expect(await outcome.lock.renew()).toBe(true)
        turns += 1
        holders -= 1
        await outcome.lock.release()
      }
    }

    await Promise.all(Array.from({ length: 16 }, (_, i) => takeTurns(`m${i}`)))

    expect(await store.list('')).toEqual([])
  })
})

/** Puts time out: before (`lost`) or after (`landed`) they were carried out. */
const timingOut = (inner: StateStore, outcome: 'lost' | 'landed'): StateStore => ({
  ...inner,
  async put(at: string, value: string, condition?: PutCondition) {
    if (outcome === 'landed') await inner.put(at, value, condition)
    throw new StoreUnavailableError(inner.location, 'timed out')
  },
})

describe('lock in the store: a write that timed out', () => {
  test('that landed is won', async () => {
    await take(contender('a', timingOut(store, 'landed')))

    expect(await contender('b').acquire()).toEqual({ acquired: false, heldBy: 'a' })
  })

  test('that was lost is neither won nor lost: the error says so', async () => {
    await expect(contender('a', timingOut(store, 'lost')).acquire()).rejects.toThrow(StoreUnavailableError)
    await take(contender('b'))
  })
})
