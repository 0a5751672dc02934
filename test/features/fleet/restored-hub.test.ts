import { createServer } from 'node:https'
import { expect, onTestFinished, test } from 'vitest'
import { hubNamespace, hubPaths, marks } from '../../../src/features/fleet/engine-api.ts'
import { copyToHub } from '../../../src/features/fleet/hub-records.ts'
import { readAccesses, writeAccess } from '../../../src/features/fleet/member-access.ts'
import { hubFence, isHubRestored } from '../../../src/features/fleet/operations/restored-hub.ts'
import { fleetNames, readFleet, writeFleet } from '../../../src/features/fleet/records.ts'
import { createAuthority, issueCertificate } from '../../../src/state/pki/certificates.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'
import { listen } from '../../aws-emulator/listen.ts'
import { appObjects } from './app.ts'

const app = { name: 'web', clusters: 1, objects: appObjects('web'), exposed: [] }
const fleet = { name: 'shop', hub: 'hub', members: ['east'], drained: [], downAfterMs: 15_000, apps: [app] }
const engine = `${hubPaths.deployments}/engine`

function apiWith(objects: Map<string, object>) {
  const pathsAt = (path: string) => {
    const label = new URL(path, 'https://hub').searchParams.get('labelSelector')
    return [...objects].flatMap(([at, { metadata }]) =>
      (label ? label in (metadata?.labels ?? {}) : at === path) ? at : [],
    )
  }
  return {
    tryGet: async (path) => objects.get(path),
    list: async (path) => ({ items: pathsAt(path).map((at) => objects.get(at)) }),
    patch: async (path, body) => objects.set(path, body),
    delete: async (path) => pathsAt(path).map((at) => objects.delete(at)),
  }
}

/** A hub with the data of a backup, its member, and an empty state store. */
async function restored({ hasCopy = true } = {}) {
  const authority = await createAuthority('east')
  const { certPem: cert, keyPem: key } = await issueCertificate(authority, {
    commonName: 'server',
    usages: 'both',
    ipAddresses: ['127.0.0.1'],
  })
  const onMember: string[] = []
  const member = createServer({ cert, key }, ({ method, url, headers }, answer) => {
    onMember.push(`${method} ${url.split('/').slice(-2).join('/')} ${headers.authorization}`)
    answer.end('{}')
  })
  const server = `https://127.0.0.1:${await listen(member, '127.0.0.1')}`
  onTestFinished(() => void member.close())
  const objects = new Map<string, object>([
    [`/api/v1/namespaces/${hubNamespace}`, { metadata: { labels: { [marks.fleet]: 'shop' } } }],
    [engine, {}],
  ])
  const hub = apiWith(objects)
  await writeAccess(hub, 'east', { server, caPem: authority.certPem, token: 'old' })
  if (hasCopy) await copyToHub(hub, fleet)
  const operation = { store: openMemoryStore(), report() {}, fork: () => operation }
  async function fence() {
    await hubFence.afterOlderData(operation, { name: 'hub' }, hub)
    expect([objects.has(engine), await readAccesses(hub)]).toEqual([false, new Map()])
  }
  return { operation, store: operation.store, onMember, fence }
}

test('a hub brings its fleet into a new state store, and gives up its rights', async () => {
  const { operation, store, onMember, fence } = await restored()

  await fence()

  expect(await readFleet(store, 'shop')).toEqual(fleet)
  expect(await isHubRestored(operation, fleet)).toBe(true)
  expect(onMember).toEqual(['DELETE clusterrolebindings/holdfast-fleet-shop Bearer old'])
})

test('the state store’s own version of the fleet stays', async () => {
  const { store, fence } = await restored()
  const newer = { ...fleet, apps: [{ ...app, objects: appObjects('web', { version: 'v2' }) }] }
  await writeFleet(store, newer)

  await fence()

  expect(await readFleet(store, 'shop')).toEqual(newer)
})

test.each([
  ['has a new hub', { ...fleet, hub: 'next' }],
  ['has given its member to another fleet', { ...fleet, name: 'other', hub: 'next' }],
])('if the fleet %s, only the old engine is stopped', async (_, stored) => {
  const { operation, store, onMember, fence } = await restored()
  await writeFleet(store, stored)

  await fence()

  expect(await fleetNames(store)).toEqual([stored.name])
  expect([await isHubRestored(operation, stored), onMember]).toEqual([false, []])
})

test('the engine is stopped even if the backup has no copy of the fleet', async () => {
  const { store, fence } = await restored({ hasCopy: false })

  await fence()

  expect(await fleetNames(store)).toEqual([])
})
