import { expect, test } from 'vitest'
import { dataComparer } from '../../../src/agent/etcd/keep-comparing.ts'
import { sameData } from '../../../src/control-plane/checks/etcd-data.ts'
import { statusOf } from '../../../src/control-plane/checks/verdict.ts'
import { spaceOnDisks } from '../../../src/control-plane/seats/checks/etcd.ts'
import { comparingPart, dataPart, diskPart } from '../../../src/state/store/heartbeats.ts'
import { contextOf, healthy } from './support.ts'
import { viewOf } from './views.ts'

test('validate says which etcd disk a master found nearly full', async () => {
  const observed = healthy()
  expect(statusOf(await spaceOnDisks.run(contextOf(observed)))).toBe('passed')

  observed.heartbeats['master-a-1'].waiting = { [diskPart('events')]: 'only 5 MiB left' }

  expect(await spaceOnDisks.run(contextOf(observed))).toEqual({
    ok: false,
    reason: 'etcd events: only 5 MiB left',
  })
})

const clientWith = (hash: number | undefined) => ({
  alarms: async () => [],
  status: async () => ({ revision: 9, dbSizeBytes: 1 }),
  hashKv: async () =>
    hash === undefined ? Promise.reject(new Error('timed out')) : { hash, compactRevision: 1 },
  close() {},
})

test.each([
  ['agree', { a: 1, b: 1, c: 1 }, '', 'passed', /3 members agree/],
  ['differ', { a: 1, b: 2, c: 1 }, '', 'failed', /b has different data from a, c/],
  ['agree, but one is down', { a: 1, b: 1 }, 'c', 'not-checked', /2 of 3/],
  ['differ, and one is down', { a: 1, b: 2 }, 'c', 'failed', /no majority/],
  ['are all down', {}, 'abc', 'not-checked', /no member/],
  ['cannot all be hashed', { a: 1, b: 1 }, '', 'not-checked', /timed out/],
])('validate compares members that %s, without an agent', async (_, hashes, down, status, reason) => {
  const etcdMembers = async () => ({
    view: viewOf('abc', down),
    clientOf: ({ id }) => clientWith(hashes[id]),
  })

  const found = await sameData(['main']).run({ ...contextOf(healthy()), etcdMembers })

  expect([statusOf(found), found.reason]).toEqual([status, expect.stringMatching(reason)])
})

test('--quick leaves a large database to the agents, whose silence proves nothing', async () => {
  const [observed, view] = [healthy(), viewOf('abc')]
  view.statuses[0].status.dbSizeBytes = 2 ** 30
  const context = {
    ...contextOf(observed),
    isQuick: true,
    etcdMembers: async () => ({ view, clientOf: () => clientWith(1) }),
  }
  expect(statusOf(await sameData(['main']).run(context))).toBe('not-checked')

  observed.heartbeats['master-a-1'].waiting = { [dataPart('main')]: 'b differs' }

  expect(await sameData(['main']).run(context)).toEqual({ ok: false, reason: 'etcd main: b differs' })
})

test('a command that repeats its checks hashes a large database once, unless its members change', async () => {
  const [view, comparisons] = [viewOf('abc'), new Map()]
  view.statuses[0].status.dbSizeBytes = 2 ** 30
  let hashes = 0
  const hashKv = async () => {
    hashes += 1
    return { hash: 1, compactRevision: 1 }
  }
  const etcdMembers = async () => ({ view, clientOf: () => ({ ...clientWith(1), hashKv }) })
  const round = () => sameData(['main'], comparisons).run({ ...contextOf(healthy()), etcdMembers })

  expect([await round(), await round()].map(statusOf)).toEqual(['passed', 'passed'])
  expect(hashes).toBe(3)

  view.statuses[2].serves = false

  expect(statusOf(await round())).toBe('not-checked')
  expect(hashes).toBe(5)
})

test('an agent compares every half hour, and keeps reporting a mismatch until it is gone', async () => {
  const waiting: Record<string, string | undefined> = {}
  let nowMs = 0
  const reportWaiting = (part: string, reason: string | undefined) =>
    void Object.assign(waiting, { [part]: reason })
  const comparer = dataComparer('main', { reportWaiting }, () => nowMs)
  const after = async (minutes: number, hashOfB: number | undefined) => {
    nowMs += minutes * 60_000
    await comparer.tick(
      async () => [1, hashOfB, 1].map((hash, at) => ({ name: 'abc'[at], client: clientWith(hash) })) as never,
    )
    return [waiting[dataPart('main')], waiting[comparingPart('main')]]
  }
  const differs = 'b has different data from a, c'

  expect(await after(0, 1)).toEqual([undefined, undefined])
  expect(await after(29, 2)).toEqual([undefined, undefined])
  expect(await after(1, 2)).toEqual([differs, undefined])
  expect(await after(1, undefined)).toEqual([differs, 'timed out'])
  expect(await after(1, 1)).toEqual([undefined, undefined])
})

test.each([
  ['a mismatch', 2],
  ['a timeout', undefined],
])('after %s, a database that is slow to hash is not hashed every minute', async (_, hashOfC) => {
  let [nowMs, hashingMs] = [0, 0]
  const slow = (client: ReturnType<typeof clientWith>) => ({
    ...client,
    hashKv() {
      nowMs += 10_000
      hashingMs += 10_000
      return client.hashKv()
    },
  })
  const voters = [1, 1, hashOfC].map((hash, at) => ({ name: 'abc'[at], client: slow(clientWith(hash)) }))
  const comparer = dataComparer('main', { reportWaiting() {} }, () => nowMs)

  for (; nowMs < 3_600_000; nowMs += 60_000) await comparer.tick(async () => voters as never)

  expect(hashingMs).toBe(4 * 30_000)
})
