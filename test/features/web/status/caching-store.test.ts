import { expect, test } from 'vitest'
import { cachingStore } from '../../../../src/features/web/observe/caching-store.ts'
import { openMemoryStore } from '../../../../src/state/store/memory.ts'
import { StoreUnavailableError } from '../../../../src/state/store/store.ts'

test('a watcher goes on with what it has read while the store is down, and says so', async () => {
  const real = openMemoryStore()
  await real.put('try/a', 'one')
  let isDown = false
  const get = (key: string) =>
    isDown ? Promise.reject(new StoreUnavailableError('there', 'down')) : real.get(key)
  const store = cachingStore({ ...real, get }, 0)
  await store.get('try/a')
  await real.put('try/a', 'two')
  expect(await store.get('try/a')).toMatchObject({ value: 'two' })

  isDown = true

  expect(await store.get('try/a')).toMatchObject({ value: 'two' })
  expect(store.trouble()).toContain('down')
  await expect(store.get('try/b')).rejects.toThrow(StoreUnavailableError)
})
