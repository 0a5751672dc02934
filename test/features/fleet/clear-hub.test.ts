import { expect, test } from 'vitest'
import { clearHub } from '../../../src/features/fleet/operations/hub.ts'
import { kubeApiError } from '../../../src/kube/api/api-transport.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'

test('a hub loses all finalizers before any CRD, although an object vanishes meanwhile', async () => {
  const crds = ['sets', 'profiles'].map((plural) => ({
    metadata: { name: `${plural}.x.io` },
    spec: { group: 'x.io', names: { plural }, versions: [{ name: 'v1', storage: true }] },
  }))
  const changed = []
  const api = {
    list: async (path) => ({ items: path.includes('customresourcedefinitions') ? crds : [] }),
    async tryGet(path) {
      if (!path.startsWith('/apis/x.io/v1/')) return undefined
      return { items: [{ metadata: { name: 'gone' } }, { metadata: { name: 'one' } }] }
    },
    async patch(path) {
      if (path.endsWith('gone')) throw kubeApiError(404, '', path)
      changed.push(path)
    },
    delete: async (path) => changed.push(path),
  }
  const operation = { store: openMemoryStore(), stop: new AbortController().signal }

  await clearHub(
    { operation, reached: new Map([['hub', { api }]]) },
    { name: 'shop', hub: 'hub', members: [] },
    () => {},
  )

  expect(changed.filter((path) => path.includes('x.io'))).toEqual([
    '/apis/x.io/v1/sets/one',
    '/apis/x.io/v1/profiles/one',
    '/apis/apiextensions.k8s.io/v1/customresourcedefinitions/sets.x.io',
    '/apis/apiextensions.k8s.io/v1/customresourcedefinitions/profiles.x.io',
  ])
})
