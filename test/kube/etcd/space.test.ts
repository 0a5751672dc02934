import { expect, test } from 'vitest'
import { spaceKeeper } from '../../../src/agent/etcd/keep-space.ts'
import { testGate } from '../../agent/actions/test-gate.ts'

/** Runs once a minute on three fragmented members, of which `b` fails. @returns the minutes of each one's attempts */
async function attemptsWithin(
  minutes: number,
  { isFull = false, lowDisk = 'none', autoDefrag = true, newLeaders = [] as string[] } = {},
) {
  const { gate, clock } = testGate()
  const attempts = { a: [], b: [], c: [] }
  const clients = Object.entries(attempts).map(([memberId, own]) => {
    let dbSizeBytes = 1e9
    return {
      status: async () => ({ memberId, leaderId: 'a', revision: 1, dbSizeBytes, dbSizeInUseBytes: 1e8 }),
      alarms: async () => (isFull ? [{ type: 'NOSPACE' }] : []),
      memberList: async () => ({ members: Object.keys(attempts) }),
      get: async (key: string) => (key.endsWith(`/${lowDisk}`) ? { value: lowDisk } : undefined),
      async compact() {},
      close() {},
      moveLeader: async (to: string) => void newLeaders.push(to),
      async defragment() {
        own.push(clock.ms / 60_000)
        if (memberId === 'b') throw new Error('input/output error')
        dbSizeBytes = 1e8
      },
    }
  })
  const keep = spaceKeeper('main', gate)
  for (let minute = 0; minute < minutes; minute++) {
    await keep(clients as never, { quotaBytes: 2e9, autoDefrag }).catch(() => {})
    clock.ms += 60_000
  }
  return attempts
}

test('a failing member is given up, and does not hold up the others', async () => {
  expect(await attemptsWithin(300)).toEqual({ a: [0], b: [0, 1, 2, 4], c: [0] })
})

test('a full etcd is given up too', async () => {
  expect((await attemptsWithin(45, { isFull: true })).b).toEqual([0, 1, 3])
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
