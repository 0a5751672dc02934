import { describe, expect, test } from 'vitest'
import type { Genesis } from '../../../src/core/quorum/records.ts'
import {
  mayUse,
  restrictStore,
  type StoreIdentity,
  type StoreOperation,
} from '../../../src/state/store/access.ts'
import { genesisFormat } from '../../../src/state/store/etcd-records.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'

const master: StoreIdentity = { role: 'master', cluster: 'c', group: 'm-a', machineId: 'm-1', seat: 'a' }
const worker: StoreIdentity = { role: 'node', cluster: 'c', group: 'nodes', machineId: 'w-1' }

/** r read, l list, c create, w write, d delete. */
const letters: Record<string, StoreOperation> = { r: 'read', l: 'list', c: 'create', w: 'write', d: 'delete' }
const rights = (identity: StoreIdentity, key: string) =>
  Object.keys(letters)
    .filter((letter) => mayUse(identity, letters[letter] ?? 'read', key))
    .join('')

describe('who may use what', () => {
  test.each([
    // Operators alone write these.
    ['c/cluster.yaml', 'r', 'r'],
    ['c/groups/', 'rl', ''],
    ['c/groups/nodes.yaml', 'rl', ''],
    ['c/groups/m-a.yaml', 'rl', ''],
    ['c/locks/operation.json', 'r', ''],
    ['c/locks/up.json', '', ''],
    ['c/operations/1.json', '', ''],
    ['c/deletion.json', 'r', ''],
    ['c/restoring.json', 'r', ''],
    ['c/repairs.json', 'rcw', ''],
    ['c/local-home.json', '', ''],
    // A seat's record is its own master's.
    ['c/seats/', 'rl', ''],
    ['c/seats/a.json', 'rlcw', ''],
    ['c/seats/b.json', 'rl', ''],
    ['c/seats/undefined.json', 'rl', ''],
    // What masters share.
    ['c/etcd/main/genesis.json', 'rlcw', ''],
    ['c/etcd/events/genesis.json', 'rlcw', ''],
    ['c/etcd/main/backups/1/meta.json', 'rl', ''],
    ['c/agent-locks/duties.json', 'rcwd', ''],
    ['c/pki/public/ca.crt', 'rlc', 'r'],
    ['c/pki/private/ca.pem', 'rlc', ''],
    // What a machine says of itself, and what it joins with.
    ['c/machines/', 'rld', ''],
    ['c/machines/m-1.json', 'rlcwd', ''],
    ['c/machines/w-1.json', 'rld', 'cw'],
    ['c/machines/w-2.json', 'rld', ''],
    ['c/join/w-1.json', 'rlcwd', 'r'],
    ['c/join/w-2.json', 'rlcwd', ''],
    // Anything else.
    ['c/anything', '', ''],
    ['c/', '', ''],
    ['', '', ''],
    ['cc/seats/a.json', '', ''],
    ['other/pki/public/ca.crt', '', ''],
    ['c/pki/public/../private/ca.pem', '', ''],
    ['c/seats/a.json/../b.json', '', ''],
  ])('%s: master of seat a "%s", worker "%s"', (key, masters, workers) => {
    expect(rights(master, key)).toBe(masters)
    expect(rights(worker, key)).toBe(workers)
  })

  test('a master that was told no seat writes no seat', () => {
    for (const seat of ['a', 'undefined', '']) {
      expect(rights({ ...master, seat: undefined }, `c/seats/${seat}.json`)).toBe('rl')
    }
  })

  test('a restricted store refuses and leaves everything as it was', async () => {
    const store = openMemoryStore()
    await store.put('c/pki/private/ca.pem', 'secret')
    const mine = restrictStore(store, worker)

    await mine.put('c/machines/w-1.json', '{}')

    await expect(mine.get('c/pki/private/ca.pem')).rejects.toMatchObject({ code: 'store-denied' })
    await expect(mine.put('c/seats/a.json', '{}')).rejects.toMatchObject({ code: 'store-denied' })
    await expect(mine.delete('c/machines/w-2.json')).rejects.toMatchObject({ code: 'store-denied' })
    await expect(mine.list('c/')).rejects.toMatchObject({ code: 'store-denied' })
    await expect(mine.entries('c/')).rejects.toMatchObject({ code: 'store-denied' })
    expect(await store.list('')).toEqual(['c/machines/w-1.json', 'c/pki/private/ca.pem'])
  })

  test('a master founds an authority once and never replaces it', async () => {
    const mine = restrictStore(openMemoryStore(), master)
    await mine.put('c/pki/private/ca.pem', 'first', { ifAbsent: true })

    await expect(mine.put('c/pki/private/ca.pem', 'second')).rejects.toMatchObject({ code: 'store-denied' })
    await expect(mine.put('c/pki/private/ca.pem', 'second', { ifAbsent: true })).rejects.toMatchObject({
      code: 'store-conflict',
    })
  })
})

describe('a genesis', () => {
  const key = 'c/etcd/main/genesis.json'
  const first: Genesis = { uuid: 'u', generation: 1, attempt: 1, phase: 'forming', founders: ['a', 'b'] }
  const formed: Genesis = { ...first, phase: 'formed' }
  const marked = (genesis: Genesis): Genesis => JSON.parse(genesisFormat.write(genesis))

  test.each<[string, Genesis, Genesis, string, boolean]>([
    ['starts over', first, { ...first, attempt: 2 }, 'a', true],
    ['is formed', first, formed, 'b', true],
    ['is formed by an agent that adds the version', first, marked(formed), 'b', true],
    ['is formed by an agent that drops the version', marked(first), formed, 'b', true],
    ['is changed by no founder', first, formed, 'c', false],
    ['skips an attempt', first, { ...first, attempt: 3 }, 'a', false],
    ['goes back', { ...first, attempt: 2 }, first, 'a', false],
    ['gets other founders', first, { ...formed, founders: ['a'] }, 'a', false],
    ['gets another generation', first, { ...first, generation: 2 }, 'a', false],
    ['is forming again', formed, first, 'a', false],
    ['starts over once formed', formed, { ...formed, attempt: 2 }, 'a', false],
  ])('that %s', async (_, before, after, seat, allowed) => {
    const store = openMemoryStore()
    await store.put(key, JSON.stringify(before))
    const mine = restrictStore(store, { ...master, seat })

    const code = await mine.put(key, JSON.stringify(after)).then(
      () => 'written',
      (error) => error.code,
    )

    expect(code).toBe(allowed ? 'written' : 'store-denied')
    expect((await store.get(key))?.value).toBe(JSON.stringify(allowed ? after : before))
  })

  test('is created once, never deleted, and a lost race is a conflict', async () => {
    const mine = restrictStore(openMemoryStore(), master)
    const revision = await mine.put(key, JSON.stringify(first), { ifAbsent: true })

    await expect(mine.put(key, JSON.stringify(first), { ifAbsent: true })).rejects.toMatchObject({
      code: 'store-conflict',
    })
    await expect(mine.put(key, JSON.stringify(formed), { ifRevision: revision + 1 })).rejects.toMatchObject({
      code: 'store-conflict',
    })
    await expect(mine.delete(key)).rejects.toMatchObject({ code: 'store-denied' })
  })
})
