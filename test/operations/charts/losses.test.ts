import { gzipSync } from 'node:zlib'
import { afterEach, expect, test, vi } from 'vitest'
import * as helm from '../../../src/operations/charts/helm.ts'
import { deployLosses, removalLosses } from '../../../src/operations/charts/losses.ts'

/* The soak's `charts/0-data` compares such verdicts with what the real Helm deletes. */

afterEach(() => void vi.restoreAllMocks())

const release = { namespace: 'shop', name: 'web' }
const clusterKinds = ['Namespace', 'PersistentVolume', 'CustomResourceDefinition', 'Tenant']

const object = (apiVersion: string, kind: string, name: string, rest = {}, metadata = {}) => ({
  apiVersion,
  kind,
  metadata: { name, ...(!clusterKinds.includes(kind) && { namespace: 'shop' }), ...metadata },
  ...rest,
})
const claim = (name: string, metadata = {}) => object('v1', 'PersistentVolumeClaim', name, {}, metadata)
const custom = (kind: string, spec = {}) => object('example.org/v1', kind, 'db', { spec })
const ownedBy = ({ apiVersion, kind, metadata: { name } }) => ({
  ownerReferences: [{ apiVersion, kind, name }],
})
const list = (items: object[], annotations = {}) => ({
  apiVersion: 'v1',
  kind: 'List',
  metadata: { annotations },
  items,
})

function rendered(documents: object[]) {
  const isHook = ({ metadata }) => metadata.annotations?.['helm.sh/hook'] !== undefined
  const texts = (hooks: boolean) =>
    documents.filter((one) => isHook(one) === hooks).map((one) => JSON.stringify(one))
  return { manifest: texts(false).join('\n---\n'), hooks: texts(true).map((manifest) => ({ manifest })) }
}

/** A cluster with these objects, and a release that was installed from these documents. */
function cluster(live: ReturnType<typeof object>[], documents: object[]) {
  const pluralOf = ({ kind }) => `${kind.toLowerCase()}s`
  const baseOf = ({ apiVersion }) => `${apiVersion.includes('/') ? '/apis' : '/api'}/${apiVersion}`
  const pathOf = (one) =>
    `${baseOf(one)}${one.metadata.namespace ? `/namespaces/${one.metadata.namespace}` : ''}/${pluralOf(one)}/${one.metadata.name}`
  const packed = gzipSync(JSON.stringify(rendered(documents))).toString('base64')
  return {
    rawGet: async () => JSON.stringify({ items: [{ metadata: { labels: { status: 'deployed' } } }] }),
    get: async () => ({ data: { release: Buffer.from(packed).toString('base64') } }),
    async each(path, onObject) {
      for (const one of live) if (path === `${baseOf(one)}/${pluralOf(one)}`) onObject(one)
    },
    async tryGet(path) {
      const resources = live
        .filter((one) => baseOf(one) === path)
        .map((one) => ({ name: pluralOf(one), kind: one.kind, namespaced: !!one.metadata.namespace }))
      return resources.length > 0 ? { resources } : live.find((one) => pathOf(one) === path)
    },
  } as never
}

const removing = async (live, documents: object[]) =>
  (await removalLosses(cluster(live, documents), release))[0]?.message

async function upgrading(live, before: object[], after: object[]) {
  vi.spyOn(helm, 'renderUpgrade').mockResolvedValue(rendered(after))
  const problems = await deployLosses(
    cluster(live, before),
    {} as never,
    { chart: release } as never,
    'upgrade',
  )
  return problems[0]?.message
}

test('an uninstall reads `keep` on a List, and not on its items', async () => {
  const keep = { 'helm.sh/resource-policy': 'keep' }
  const kept = claim('data', { annotations: keep })

  expect(await removing([kept], [kept])).toBeUndefined()
  expect(await removing([kept], [list([kept])])).toContain('shop/data')
  expect(await removing([claim('data')], [list([claim('data')], keep)])).toBeUndefined()
})

test.each([
  ['a List', list([claim('data')], { 'helm.sh/hook': 'pre-upgrade' })],
  ['in capitals', claim('data', { annotations: { 'helm.sh/hook': 'Pre-Upgrade' } })],
])('a hook replaces its PVC, also if it is %s', async (_, hook) => {
  expect(await upgrading([claim('data')], [], [hook])).toContain('shop/data')
})

test("a new hook may replace a PVC outside the release's namespaces", async () => {
  const hook = claim('data', { namespace: 'other', annotations: { 'helm.sh/hook': 'pre-upgrade' } })

  expect(await upgrading([claim('data', { namespace: 'other' })], [], [hook])).toContain('other/data')
})

test('a PVC is deleted with the owner of its namespace', async () => {
  const tenant = custom('Tenant')
  const others = [tenant, claim('data')]

  expect(await removing([...others, object('v1', 'Namespace', 'shop')], [tenant])).toBeUndefined()
  expect(
    await removing([...others, object('v1', 'Namespace', 'shop', {}, ownedBy(tenant))], [tenant]),
  ).toMatch(/PVC shop\/data$/)
})

test("a PVC is deleted with the owner of its owner's CRD", async () => {
  const [tenant, database] = [custom('Tenant'), custom('Database')]
  const [group, name] = ['apiextensions.k8s.io/v1', 'databases.example.org']
  const crd = object(group, 'CustomResourceDefinition', name, {}, ownedBy(tenant))

  expect(await removing([tenant, crd, database, claim('data', ownedBy(database))], [tenant])).toContain(
    'shop/data',
  )
})

const database = (replicas?: number) => custom('Database', { replicas })
const templates = { volumeClaimTemplates: [{ metadata: { name: 'data' } }] }

test("an operator's resource that shrinks loses the PVCs of its StatefulSet, which have no owner", async () => {
  const set = object('apps/v1', 'StatefulSet', 'db-0', { spec: templates }, ownedBy(database()))
  const scaling = (name: string, replicas: number) =>
    upgrading([database(3), set, claim(name)], [database(3)], [database(replicas)])

  expect(await scaling('data-db-0-2', 2)).toContain('removed replicas of Database shop/db')
  expect(await scaling('data-db-0-2', 4)).toBeUndefined()
  expect(await scaling('unrelated-2', 2)).toBeUndefined()
  expect(await removing([database(3), set, claim('data-db-0-2')], [database(3)])).toBeUndefined()
})

test("a custom resource may have a StatefulSet's retention policy", async () => {
  const persistentVolumeClaimRetentionPolicy = { whenScaled: 'Delete' }
  const set = (replicas: number) =>
    custom('StatefulSet', { ...templates, persistentVolumeClaimRetentionPolicy, replicas })

  expect(await upgrading([set(3), claim('data-db-2')], [set(3)], [set(2)])).toContain('removed replicas')
})

test("an upgrade reverts a custom resource's scale-up only if the chart sets that count", async () => {
  const live = [custom('Database', { replicas: 5, poolSize: 10 }), claim('db-5', ownedBy(database()))]

  expect(await upgrading(live, [database(3)], [database(3)])).toContain('removed replicas')
  expect(await upgrading(live, [database(3)], [database()])).toContain('removed replicas')
  expect(await upgrading(live, [database()], [database()])).toBeUndefined()
  expect(await upgrading(live, [database(3)], [database(5)])).toBeUndefined()
})

test('an upgrade that reverts `Retain` deletes a released volume', async () => {
  const volume = (persistentVolumeReclaimPolicy: string, phase?: string) =>
    object('v1', 'PersistentVolume', 'disk', { spec: { persistentVolumeReclaimPolicy }, status: { phase } })
  const reverting = (phase: string) =>
    upgrading([volume('Retain', phase)], [volume('Delete')], [volume('Delete')])

  expect(await reverting('Released')).toContain('the volume disk')
  expect(await reverting('Bound')).toBeUndefined()
})
