import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { dataLoss } from '../../../src/core/plan/data-loss.ts'
import { readNodeData } from '../../../src/kube/api/node-data.ts'
import { applyCluster } from '../../../src/operations/cluster/apply.ts'
import { createCluster } from '../../../src/operations/cluster/create.ts'
import { planCluster } from '../../../src/operations/cluster/plan.ts'
import { replaceDeclared } from '../../../src/operations/cluster/replace.ts'
import { ensureClusterPki } from '../../../src/state/pki/cluster-pki.ts'
import { home } from '../../e2e/support/place.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { declarationText, declared, writeChart } from '../../operations/charts/support.ts'
import { testOperation } from '../../operations/support.ts'
import { helmBinary, startApi } from './support.ts'

/* What the real Helm deletes, compared with what the plan has announced. No garbage collector runs. */

const setup = testOperation()
const operation = { ...setup.operation, home: { ...setup.operation.home, cache: home().cache } }
const dir = dirname(operation.home.dir)
const claims = '/api/v1/namespaces/default/persistentvolumeclaims'
const keep = { annotations: { 'helm.sh/resource-policy': 'keep' } }

let bare: Awaited<ReturnType<typeof startApi>>

beforeAll(async () => {
  await helmBinary()
  bare = await startApi(dir, await ensureClusterPki(operation.store, 'try'))
  await createCluster(operation, declared({ api: { port: bare.port } }))
  await applyCluster(operation, 'try')
}, 3_600_000)

afterEach(async () => {
  await declare()
  await applyCluster({ ...operation, deletesData: true }, 'try')
})

afterAll(async () => {
  await bare?.stop()
  setup.remove()
})

async function declare(...charts: object[]): Promise<void> {
  setup.cloud.inventory.endpoint = { address: '127.0.0.1', port: bare.port }
  const text = declarationText({ api: { port: bare.port }, charts })
  await replaceDeclared(operation, { sources: [{ text, file: join(dir, 'cluster.yaml') }], cluster: 'try' })
}

let versions = 0
function chart(name: string, ...objects: object[]): object {
  const text = objects.map((object) => JSON.stringify(object)).join('\n---\n')
  return { name, folder: writeChart(join(dir, name), { 'all.yaml': text }, `1.0.${versions++}`) }
}

async function install(...charts: object[]): Promise<void> {
  await declare(...charts)
  await applyCluster(operation, 'try')
}

const warnings = async (): Promise<string> =>
  (await planCluster(operation, 'try')).problems.map(({ message }) => message).join('\n')

const mustRefuse = () => expect(applyCluster(operation, 'try')).rejects.toThrow(/would delete data/)
const exists = async (name: string) => (await bare.api.tryGet(`${claims}/${name}`)) !== undefined

const claim = (name: string, metadata: object = {}) => ({
  apiVersion: 'v1',
  kind: 'PersistentVolumeClaim',
  metadata: { name, ...metadata },
  spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
})
const configMap = (name: string, metadata: object = {}) => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name, ...metadata },
})
const crd = (kind: string) => ({
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: `${kind.toLowerCase()}s.example.org` },
  spec: {
    group: 'example.org',
    scope: 'Namespaced',
    names: { kind, plural: `${kind.toLowerCase()}s` },
    versions: [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: { type: 'object' } } }],
  },
})
const custom = (kind: string) => ({ apiVersion: 'example.org/v1', kind, metadata: { name: 'main' } })
const ownedBy = ({ apiVersion, kind, metadata: { name, uid } }) => ({
  ownerReferences: [{ apiVersion, kind, name, uid }],
})

test('an annotation that was added by hand does not protect a claim from a removal', async () => {
  await install(chart('by-hand', claim('by-hand')))
  await bare.api.patch(`${claims}/by-hand`, { metadata: keep })

  await declare()

  await mustRefuse()
  expect(await exists('by-hand')).toBe(true)
  await applyCluster({ ...operation, deletesData: true }, 'try')
  expect(await exists('by-hand')).toBe(false)
})

test('the annotation does not protect an item of a List from a removal', async () => {
  await install(chart('listed', { apiVersion: 'v1', kind: 'List', items: [claim('listed', keep)] }))

  await declare()

  await mustRefuse()
  await applyCluster({ ...operation, deletesData: true }, 'try')
  expect(await exists('listed')).toBe(false)
})

test('an upgrade that drops a claim or a CRD needs consent', async () => {
  await install(chart('drops', configMap('drops'), claim('dropped'), claim('stays'), crd('Order')))

  await declare(chart('drops', configMap('drops'), claim('stays')))

  expect(await warnings()).toMatch(
    /^upgrading default\/drops deletes (?=.*default\/dropped)(?=.*orders\.)(?!.*stays)/,
  )
  await mustRefuse()
  expect(await exists('dropped')).toBe(true)
  await applyCluster({ ...operation, deletesData: true }, 'try')
  expect([await exists('dropped'), await exists('stays')]).toEqual([false, true])
})

test('an upgrade follows the annotation of the live claim', async () => {
  await install(chart('live', configMap('live'), claim('annotated'), claim('stripped', keep)))
  await bare.api.patch(`${claims}/annotated`, { metadata: keep })
  await bare.api.patch(`${claims}/stripped`, {
    metadata: { annotations: { 'helm.sh/resource-policy': null } },
  })

  await declare(chart('live', configMap('live')))

  expect(await warnings()).toMatch(/PVC default\/stripped$/)
  await applyCluster({ ...operation, deletesData: true }, 'try')
  expect([await exists('annotated'), await exists('stripped')]).toEqual([true, false])
})

test('an upgrade that keeps its claims needs no consent, unless one is a hook', async () => {
  const hook = claim('hook', { annotations: { 'helm.sh/hook': 'pre-install,pre-upgrade' } })
  await install(chart('same', claim('same')), chart('hooked', configMap('hooked'), hook))
  const hooked = { name: 'hooked', folder: join(dir, 'hooked') }

  await install(chart('same', claim('same'), configMap('more')), hooked)
  await declare({ name: 'same', folder: join(dir, 'same') }, { ...hooked, values: { other: true } })

  expect(await warnings()).toMatch(/PVC default\/hook$/)
})

test('an upgrade that takes back replicas which were added by hand needs consent', async () => {
  const labels = { app: 'scaled' }
  const set = (name: string, replicas?: number) => ({
    ...{ apiVersion: 'apps/v1', kind: 'StatefulSet', metadata: { name } },
    spec: {
      replicas,
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: { containers: [{ name: 'a', image: 'a' }] } },
      volumeClaimTemplates: [claim('data')],
      persistentVolumeClaimRetentionPolicy: { whenScaled: 'Delete' },
    },
  })
  const pathOf = (name: string) => `/apis/apps/v1/namespaces/default/statefulsets/${name}`
  const sets = [set('counted', 1), set('autoscaled')]
  await install(chart('scaled', ...sets))
  for (const { metadata } of sets) await bare.api.patch(pathOf(metadata.name), { spec: { replicas: 3 } })

  await declare(chart('scaled', ...sets, configMap('scaled')))

  expect(await warnings()).toMatch(/PVCs of the removed replicas of StatefulSet default\/counted$/)
  await mustRefuse()
  await applyCluster({ ...operation, deletesData: true }, 'try')
  expect(await bare.api.get(pathOf('counted'))).toMatchObject({ spec: { replicas: 1 } })
  expect(await bare.api.get(pathOf('autoscaled'))).toMatchObject({ spec: { replicas: 3 } })
})

const statefulSet = (name: string, spec: object) => ({
  ...{ apiVersion: 'apps/v1', kind: 'StatefulSet', metadata: { name } },
  spec: {
    selector: { matchLabels: { app: name } },
    template: { metadata: { labels: { app: name } }, spec: { containers: [{ name: 'a', image: 'a' }] } },
    volumeClaimTemplates: [claim('data')],
    ...spec,
  },
})
const whenScaled = { persistentVolumeClaimRetentionPolicy: { whenScaled: 'Delete' } }

test('an upgrade follows a retention policy that was set by hand', async () => {
  await install(chart('patched', statefulSet('patched', { replicas: 3 })))
  const path = '/apis/apps/v1/namespaces/default/statefulsets/patched'
  await bare.api.patch(path, { spec: whenScaled })

  await declare(chart('patched', statefulSet('patched', { replicas: 1 })))

  await mustRefuse()
  await applyCluster({ ...operation, deletesData: true }, 'try')
  expect(await bare.api.get(path)).toMatchObject({ spec: { replicas: 1, ...whenScaled } })
})

test('an upgrade that shifts the ordinals needs consent', async () => {
  await install(chart('shifted', statefulSet('shifted', whenScaled)))

  await declare(chart('shifted', statefulSet('shifted', { ...whenScaled, ordinals: { start: 1 } })))

  await mustRefuse()
})

test.each([
  ['plain', {}],
  ['with-crds', { 'gadget.yaml': JSON.stringify(custom('Gadget')) }],
])('installing the chart %s needs consent if its hook replaces a claim', async (name, templates) => {
  const { metadata } = await bare.api.create(claims, claim(name))
  const hook = claim(name, { annotations: { 'helm.sh/hook': 'pre-install' } })
  const folder = writeChart(join(dir, name), { ...templates, 'hook.yaml': JSON.stringify(hook) })
  mkdirSync(join(folder, 'crds'))
  if (name === 'with-crds') writeFileSync(join(folder, 'crds', 'all.yaml'), JSON.stringify(crd('Gadget')))

  await declare({ name, folder })

  await mustRefuse()
  await applyCluster({ ...operation, deletesData: true }, 'try')
  expect((await bare.api.get(`${claims}/${name}`)).metadata?.uid).not.toBe(metadata?.uid)
})

test('a removal needs consent if a hook replaces a claim, or runs a pod', async () => {
  const annotations = { 'helm.sh/hook': 'post-delete' }
  const spec = { containers: [{ name: 'a', image: 'a' }] }
  const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'clean-up', annotations }, spec }
  await bare.api.create(claims, claim('farewell'))
  await install(chart('farewell', configMap('farewell'), claim('farewell', { annotations }), pod))

  await declare()

  expect(await warnings()).toMatch(/PVC default\/farewell; .*Pod default\/clean-up/)
  await mustRefuse()
  // No kubelet runs the pod.
  await install(chart('farewell', configMap('farewell')))
})

test("claims go with an operator's resource, also through another owner", async () => {
  await bare.api.create('/apis/apiextensions.k8s.io/v1/customresourcedefinitions', crd('Database'))
  const databases = '/apis/example.org/v1/namespaces/default/databases'
  await eventually('the CRD is served', 30_000, () => bare.api.list(databases))
  await install(chart('owner', configMap('owner'), custom('Database')))
  const database = await bare.api.get(`${databases}/main`)
  const between = await bare.api.create(
    '/api/v1/namespaces/default/configmaps',
    configMap('between', ownedBy(database)),
  )
  await bare.api.create(claims, claim('direct', ownedBy(database)))
  await bare.api.create(claims, claim('indirect', ownedBy(between)))
  await bare.api.create(claims, claim('unrelated'))

  for (const charts of [[], [chart('owner', configMap('owner'))]]) {
    await declare(...charts)

    expect(await warnings()).toMatch(/PVCs default\/direct and default\/indirect$/)
    await mustRefuse()
  }
})

test('a chart that renders only after an earlier step is checked at its own step', async () => {
  await install(chart('late', claim('late')))

  await declare({ ...chart('first', crd('Widget')), wait: true }, chart('late', custom('Widget')))

  expect(await warnings()).toMatch(/cannot determine whether .*default\/late/)
  await mustRefuse()
  expect(await exists('late')).toBe(true)
})

test("a real apiserver's volumes, pods and Deployments show what a node holds", async () => {
  const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'In', values: ['a'] }]
  await bare.api.create('/api/v1/persistentvolumes', {
    metadata: { name: 'disk' },
    spec: {
      ...{ accessModes: ['ReadWriteOnce'], capacity: { storage: '1Gi' }, local: { path: '/mnt' } },
      claimRef: { namespace: 'shop', name: 'db' },
      nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions }] } },
    },
  })
  const containers = [{ name: 'a', image: 'a', volumeMounts: [{ name: 'v', mountPath: '/v' }] }]
  const pod = { containers, volumes: [{ name: 'v', hostPath: { path: '/srv' } }] }
  const labels = { app: 'rook-ceph-mon' }
  await bare.api.create('/api/v1/namespaces/default/serviceaccounts', { metadata: { name: 'default' } })
  await bare.api.create('/api/v1/namespaces/default/pods', {
    metadata: { name: 'p' },
    spec: { ...pod, nodeName: 'a' },
  })
  await bare.api.create('/api/v1/namespaces/default/pods', {
    metadata: { name: 'waits' },
    spec: { ...pod, nodeSelector: { 'kubernetes.io/hostname': 'c' } },
  })
  await bare.api.create('/apis/apps/v1/namespaces/default/deployments', {
    metadata: { name: 'mon-a', labels },
    spec: {
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: { ...pod, nodeSelector: { 'kubernetes.io/hostname': 'a' } } },
    },
  })
  const kinds = async (id: string) =>
    dataLoss({ machine: { id }, group: {}, data: await readNodeData(bare.api, [id]) }).map(({ kind }) => kind)

  expect(await kinds('a')).toEqual(['local-volume', 'ceph-monitor', 'host-path'])
  expect(await kinds('b')).toEqual([])
  expect(await kinds('c')).toEqual(['host-path'])
})
