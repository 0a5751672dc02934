import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { applyObject } from '../../../src/features/fleet/apply-object.ts'
import { marks } from '../../../src/features/fleet/engine-api.ts'
import { clearHub } from '../../../src/features/fleet/operations/hub.ts'
import { ensureClusterPki } from '../../../src/state/pki/cluster-pki.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'
import { base } from '../../e2e/support/place.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { startApi } from '../charts/support.ts'

const operation = { store: openMemoryStore(), stop: new AbortController().signal }
const crds = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions'
const sets = '/apis/example.com/v1/sets'
const crd = {
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: 'sets.example.com', labels: { [marks.fleet]: 'shop' } },
  spec: {
    group: 'example.com',
    scope: 'Cluster',
    names: { kind: 'Set', plural: 'sets' },
    versions: [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: { type: 'object' } } }],
  },
}
let hub: Awaited<ReturnType<typeof startApi>>

async function installAndList() {
  await applyObject(hub.api, crd)
  return (await eventually('the CRD is served', 60_000, () => hub.api.list(sets))).items
}

const clear = () =>
  clearHub(
    { operation, reached: new Map([['hub', hub]]) },
    { name: 'shop', hub: 'hub', members: [] },
    () => {},
  )

beforeAll(async () => {
  const dir = join(base, 'cleared-hub')
  mkdirSync(dir, { recursive: true })
  hub = await startApi(dir, await ensureClusterPki(operation.store, 'hub'))
})

afterAll(() => hub?.stop())

test("a cleared hub's objects do not return with their CRD", async () => {
  await installAndList()
  const metadata = { name: 'stale', finalizers: ['example.com/engine'] }
  await hub.api.create(sets, { apiVersion: 'example.com/v1', kind: 'Set', metadata })

  await clear()

  expect(await installAndList()).toEqual([])
})

test('the objects that release 0.2.0 left in a hub are gone once it is cleared again', async () => {
  await hub.api.create(sets, { apiVersion: 'example.com/v1', kind: 'Set', metadata: { name: 'old' } })
  await hub.api.delete(`${crds}?labelSelector=${encodeURIComponent(`${marks.fleet}=shop`)}`)
  await eventually('the CRD is gone', 60_000, async () =>
    expect(await hub.api.tryGet(`${crds}/sets.example.com`)).toBeUndefined(),
  )
  expect(await installAndList()).toHaveLength(1)

  await clear()

  expect(await installAndList()).toEqual([])
})
