import { cpSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { commitWholeLog, readLogEnd } from '../../src/kube/etcd/wal.ts'
import { type BareEtcd, bareEtcd, seats } from './support/bare-etcd.ts'
import { defined, eventually } from './support/wait.ts'

interface Status {
  header: { member_id: string }
  leader: string
}

let etcd: BareEtcd
const key = Buffer.from('the last one').toString('base64')
const folder = (name: string): string => join(etcd.folder, name)

/** The leader has stored a write that no other member has: its log knows of it, but not that it is committed. */
beforeAll(async () => {
  etcd = await bareEtcd()
  for (const seat of seats) etcd.start(seat, 'new', [])
  await eventually('three members', 30_000, () => etcd.write(20))
  const statuses = await Promise.all(
    seats.map(async (seat) => ({ seat, ...(await etcd.call<Status>(seat, 'maintenance/status', {})) })),
  )
  const leader = defined(
    statuses.find(({ header, leader }) => header.member_id === leader),
    'leader',
  )
  await Promise.all(seats.filter((seat) => seat !== leader.seat).map((seat) => etcd.kill(seat)))
  await etcd.call(leader.seat, 'kv/put', { key, value: key }).catch(() => {})
  await etcd.kill(leader.seat)
  renameSync(folder(leader.seat), folder('left'))
})

afterAll(async () => {
  await etcd?.remove()
})

/** How many keys of that name a copy of what is left has once it runs alone. */
async function countAlone(prepare: (dataDir: string) => Promise<void>): Promise<number> {
  await etcd.kill('a')
  rmSync(folder('a'), { recursive: true, force: true })
  cpSync(folder('left'), folder('a'), { recursive: true })
  await prepare(folder('a'))
  etcd.start('a', 'existing', ['--force-new-cluster'])
  const read = () => etcd.call<{ count?: string }>('a', 'kv/range', { key })
  return Number((await eventually('the copy serves', 30_000, read)).count ?? 0)
}

test('etcd alone drops an entry that it does not know to be committed', async () => {
  expect(await countAlone(async () => {})).toBe(0)
})

test('a log that is committed as a whole keeps it', async () => {
  const before = defined(await readLogEnd(folder('left')), 'log')

  expect(await countAlone(commitWholeLog)).toBe(1)

  const after = defined(await readLogEnd(folder('a')), 'log')
  expect(after.index).toBeGreaterThan(before.index)
})
