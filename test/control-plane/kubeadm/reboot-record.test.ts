import { afterEach, expect, test, vi } from 'vitest'
import { readTurns } from '../../../src/control-plane/kubeadm/reboot/record.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'

const request = { patch: 'TOKEN=rumpelstiltskin patch' }

afterEach(() => vi.useRealTimers())

test('the same request continues, also after another one has finished', async () => {
  const store = openMemoryStore()
  const first = await readTurns(store, 'shop', request)
  await Promise.all([
    first.set('a', { stage: 'finished' }),
    first.set('b', { stage: 'rebooting', boot: '1' }),
  ])
  const other = await readTurns(store, 'shop', { hosts: ['c'] })
  await other.forget()

  const again = await readTurns(store, 'shop', request)

  expect(other.at('finished')).toEqual([])
  expect([again.at('finished'), again.of('b')]).toEqual([['a'], { stage: 'rebooting', boot: '1' }])
  expect(JSON.stringify(await store.entries('shop/'))).not.toContain('rumpelstiltskin')
})

test('a week later it begins anew, and the next command that finishes removes the record', async () => {
  const store = openMemoryStore()
  await (await readTurns(store, 'shop', request)).set('a', { stage: 'finished' })
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 7 * 24 * 3_600_000 })

  expect((await readTurns(store, 'shop', request)).at('finished')).toEqual([])

  await (await readTurns(store, 'shop', { hosts: ['c'] })).forget()
  expect(await store.list('shop/')).toEqual([])
})
