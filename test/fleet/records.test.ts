import { expect, test } from 'vitest'
import { fleetNames, readFleet, writeFleet } from '../../src/fleet/records.ts'
import { declaredClusters } from '../../src/operations/base/declared.ts'
import { openMemoryStore } from '../../src/store/memory.ts'

/** Version 1. Every later release has to read these. */
const fleet = { name: 'shop', hub: 'hub', members: ['a', 'b'], drained: ['a'], downAfterMs: 15_000 }
const app = {
  name: 'web',
  clusters: 1,
  objects: [
    { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'a', namespace: 'b' }, data: { c: 'd' } },
  ],
  exposed: [{ namespace: 'b', service: 'web', port: 80, frontPort: 18_080 }],
}

async function storeWith(appVersion: number) {
  const store = openMemoryStore()
  await store.put('fleet_shop/fleet.json', JSON.stringify({ version: 1, ...fleet }))
  await store.put('fleet_shop/apps/web.json', JSON.stringify({ version: appVersion, ...app }))
  return store
}

test('a stored fleet opens whole, stays whole, and is no cluster', async () => {
  const store = await storeWith(1)

  await writeFleet(store, await readFleet(store, 'shop'))

  expect(await readFleet(store, 'shop')).toEqual({ ...fleet, apps: [app] })
  expect([await fleetNames(store), await declaredClusters(store)]).toEqual([['shop'], []])
})

test('an application of a newer release is refused', async () => {
  await expect(readFleet(await storeWith(2), 'shop')).rejects.toMatchObject({ code: 'format-too-new' })
})
