import { expect, onTestFinished, test, vi } from 'vitest'
import { freeSpace } from '../../../src/kube/etcd/space.ts'

/** Runs once a minute on three fragmented members, of which `b` fails. @returns the minutes of each one's attempts */
async function attemptsWithin(
  minutes: number,
  { isFull = false, lowDisk = 'none', autoDefrag = true, newLeaders = [] as string[] } = {},
) {
  vi.useFakeTimers({ toFake: ['performance'] })
  onTestFinished(() => void vi.useRealTimers())
  const attempts = { a: [], b: [], c: [] }
  const clients = Object.entries(attempts).map(([memberId, own]) => {
    let dbSizeBytes = 1e9
    return {
      status: async () => ({ memberId, leaderId: 'a', revision: 1, dbSizeBytes, dbSizeInUseBytes: 1e8 }),
      alarms: async () => (isFull ? [{ type: 'NOSPACE' }] : []),
      memberList: async () => ({ members: Object.keys(attempts) }),
      get: async (key: string) => (key.endsWith(`/${lowDisk}`) ? { value: lowDisk } : undefined),
      async compact() {},
      moveLeader: async (to: string) => void newLeaders.push(to),
      async defragment() {
        own.push(performance.now() / 60_000)
        if (memberId === 'b') throw new Error('input/output error')
        dbSizeBytes = 1e8
      },
    }
  })
  const last = {}
  for (let minute = 0; minute < minutes; minute++) {
    await freeSpace(clients as never, 2e9, last, { autoDefrag, report() {} }).catch(() => {})
    vi.advanceTimersByTime(60_000)
  }
  return attempts
}

test('a failing member backs off, and does not hold up the others', async () => {
  expect(await attemptsWithin(300)).toEqual({ a: [1], b: [0, 30, 90, 210], c: [1] })
})

test('a full etcd is retried sooner', async () => {
  expect((await attemptsWithin(45, { isFull: true })).b).toEqual([0, 2, 6, 14, 29, 44])
})

test('a member without disk space is skipped', async () => {
  expect(await attemptsWithin(5, { lowDisk: 'b' })).toEqual({ a: [0], b: [], c: [0] })
})

test.each([
  ['none', ['c']],
  ['b', ['c']],
  ['c', []],
])('leadership never moves to a member that was skipped (low disk: %s)', async (lowDisk, expected) => {
  const newLeaders: string[] = []

  const { a } = await attemptsWithin(5, { lowDisk, newLeaders })

  expect([newLeaders, a.length]).toEqual([expected, expected.length])
})

test('nothing is defragmented once it is turned off', async () => {
  expect(await attemptsWithin(5, { autoDefrag: false })).toEqual({ a: [], b: [], c: [] })
})
