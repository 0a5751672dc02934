import { hostname } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { bootId, startTimeOf } from '../../src/base/system/process-identity.ts'
import { withOperationLock } from '../../src/operations/lock.ts'
import { keys } from '../../src/state/store/keys.ts'
import { type TestOperation, testOperation } from './support.ts'

let setup: TestOperation
beforeEach(() => {
  setup = testOperation()
})
afterEach(() => setup.remove())

const record = (holder: string) => JSON.stringify({ holder, nonce: 'n' })

test('a second operation waits for the first and names its process', async () => {
  const order: string[] = []
  const first = withOperationLock(setup.operation, 'try', async () => {
    order.push('first begins')
    await sleep(300)
    order.push('first ends')
  })
  await sleep(50)

  await withOperationLock(setup.another(), 'try', async () => {
    order.push('second begins')
  })
  await first

  expect(order).toEqual(['first begins', 'first ends', 'second begins'])
  expect(setup.notes()).toEqual([`Waiting for another operation on try: process ${process.pid}`])
})

test('the lock of a killed process is taken over at once', async () => {
  const { store } = setup.operation
  await store.put(keys.lock('try', 'operation'), record(`process 4194300 1 ${hostname()} some-former-boot`))

  let ran = false
  await withOperationLock(setup.operation, 'try', async () => {
    ran = true
  })

  expect(ran).toBe(true)
  expect(setup.notes()).toEqual([])
})

describe('a lock that is not renewed, as after a suspension of this host,', () => {
  const waiting = async (start?: string) => {
    start ??= await startTimeOf(process.ppid)
    const holder = `process ${process.ppid} ${start} ${hostname()} ${bootId()}`
    await setup.operation.store.put(keys.lock('try', 'operation'), record(holder))
    // An hour passes between two looks.
    let hours = 0
    vi.spyOn(performance, 'now').mockImplementation(() => 3_600_000 * hours++)
    return withOperationLock(setup.operation, 'try', async () => 'taken').catch(({ code }) => code)
  }
  afterEach(() => vi.restoreAllMocks())

  test('is not taken from another process that lives', async () => {
    expect(await waiting()).toBe('operation-busy')
    expect(setup.notes()).toEqual([`Waiting for another operation on try: process ${process.ppid}`])
  })

  test('is taken from one that has ended', async () => {
    expect(await waiting('1')).toBe('taken')
  })
})

test('a process of another host is believed to live, and the wait ends when asked to', async () => {
  const { store } = setup.operation
  await store.put(keys.lock('try', 'operation'), record('process 77 1 elsewhere some-boot'))
  setTimeout(() => setup.stop.abort(), 100)

  const waiting = withOperationLock(setup.operation, 'try', async () => {})

  await expect(waiting).rejects.toMatchObject({ code: 'interrupted', exitCode: 130 })
  expect(setup.notes()).toEqual(['Waiting for another operation on try: process 77 on elsewhere'])
})

test('in a bucket, a holder with the name of this host may be another computer', async () => {
  const store = { ...setup.operation.store, location: 's3://shared' }
  await store.put(keys.lock('try', 'operation'), record(`process 4194300 1 ${hostname()} its-own-boot`))
  setTimeout(() => setup.stop.abort(), 100)

  const waiting = withOperationLock({ ...setup.operation, store }, 'try', async () => {})

  await expect(waiting).rejects.toMatchObject({ code: 'interrupted' })
})

test('leaves nothing in the store', async () => {
  await withOperationLock(setup.operation, 'try', async () => {
    expect(await setup.operation.store.list('')).toEqual([keys.lock('try', 'operation')])
  })

  expect(await setup.operation.store.list('')).toEqual([])
})

test('operations on different clusters do not wait for each other', async () => {
  await withOperationLock(setup.operation, 'try', async () => {
    await withOperationLock(setup.another(), 'other', async () => {})
  })

  expect(setup.notes()).toEqual([])
})
