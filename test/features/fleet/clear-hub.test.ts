import { expect, test } from 'vitest'
import { clearHub } from '../../../src/features/fleet/operations/hub.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'

test('a hub is cleared although the first list of a custom resource is refused', async () => {
  const crd = {
    spec: { group: 'x.io', names: { plural: 'sets' }, versions: [{ name: 'v1', storage: true }] },
  }
  const patched = []
  let lists = 0
  const api = {
    list: async (path) => ({ items: path.includes('customresourcedefinitions') ? [crd] : [] }),
    async tryGet(path) {
      if (path !== '/apis/x.io/v1/sets') return undefined
      if (lists++ === 0) throw new Error('storage is (re)initializing (429)')
      return { items: [{ metadata: { name: 'one' } }] }
    },
    patch: async (path) => patched.push(path),
    delete: async () => {},
  }
  const operation = { store: openMemoryStore(), stop: new AbortController().signal }

  await clearHub(
    { operation, reached: new Map([['hub', { api }]]) },
    { name: 'shop', hub: 'hub', members: [] },
    () => {},
  )

  expect(patched).toEqual(['/apis/x.io/v1/sets/one'])
})
