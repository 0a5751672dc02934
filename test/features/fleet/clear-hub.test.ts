import { expect, test } from 'vitest'
import { clearHub } from '../../../src/features/fleet/operations/hub.ts'
import { kubeApiError } from '../../../src/kube/api/api-transport.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'

test('a hub is cleared although an object vanishes meanwhile', async () => {
  const crd = {
    metadata: { name: 'sets.x.io' },
    spec: { group: 'x.io', names: { plural: 'sets' }, versions: [{ name: 'v1', storage: true }] },
  }
  const [patched, deleted] = [[], []]
  const api = {
    list: async (path) => ({ items: path.includes('customresourcedefinitions') ? [crd] : [] }),
    async tryGet(path) {
      if (path !== '/apis/x.io/v1/sets') return undefined
      return { items: [{ metadata: { name: 'gone' } }, { metadata: { name: 'one' } }] }
    },
    async patch(path) {
      if (path.endsWith('gone')) throw kubeApiError(404, '', path)
      patched.push(path)
    },
    delete: async (path) => deleted.push(path),
  }
  const operation = { store: openMemoryStore(), stop: new AbortController().signal }

  await clearHub(
    { operation, reached: new Map([['hub', { api }]]) },
    { name: 'shop', hub: 'hub', members: [] },
    () => {},
  )

  expect(patched).toEqual(['/apis/x.io/v1/sets/one'])
  expect(deleted).toContain('/apis/apiextensions.k8s.io/v1/customresourcedefinitions/sets.x.io')
})
