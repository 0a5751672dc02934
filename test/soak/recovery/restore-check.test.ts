import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http2'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { execa } from 'execa'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { etcdRecipe } from '../../../src/assets/catalog.ts'
import { componentVersions } from '../../../src/assets/versions.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { askKms } from '../../../src/kube/encryption/kms.ts'
import { parseProviders } from '../../../src/kube/encryption/providers.ts'
import { bytesField, parseMessage } from '../../../src/kube/etcd/protobuf.ts'
import { readContents } from '../../../src/kube/etcd/snapshot-contents.ts'
import { ensureClusterPki } from '../../../src/state/pki/cluster-pki.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { folderOf, startApi } from '../charts/support.ts'

/** The check before a restore reads what a real apiserver has encrypted, with every provider and no `identity`. */

const dir = mkdtempSync(join(tmpdir(), 'hf-check-'))
const [snapshot, socket] = [join(dir, 'snapshot.db'), join(dir, 'kms.sock')]
const text = (field: number, value: string) => bytesField(field, Buffer.from(value))
const keys = (type: string) => ({
  [type]: { keys: [{ name: 'one', secret: randomBytes(32).toString('base64') }] },
})
const kms = (apiVersion: string) => ({ kms: { apiVersion, name: apiVersion, endpoint: `unix://${socket}` } })

const rules = () =>
  Object.entries({
    secrets: keys('aescbc'),
    configmaps: keys('aesgcm'),
    serviceaccounts: kms('v2'),
    limitranges: kms('v1'),
    nodes: keys('aescbc'),
    services: keys('aesgcm'),
    'widgets.example.com': keys('aescbc'),
    '*.': keys('secretbox'),
    '*.apps': keys('secretbox'),
    '*.rbac.authorization.k8s.io': keys('secretbox'),
    '*.networking.k8s.io': keys('secretbox'),
    '*.coordination.k8s.io': keys('secretbox'),
    '*.*': keys('secretbox'),
  }).map(([resource, provider]) => ({ resources: [resource], providers: [provider] }))

const configurationOf = (resources: object[]) =>
  JSON.stringify({ apiVersion: 'apiserver.config.k8s.io/v1', kind: 'EncryptionConfiguration', resources })
const used = rules()
const read = (resources: object[]) =>
  readContents(snapshot, '/registry', parseProviders(configurationOf(resources)))

/** The plugin's data keys, by their ciphertext. */
const dataKeys = new Map<string, Buffer>()
const annotation = bytesField(3, Buffer.concat([text(1, 'zone.example.com'), text(2, 'a')]))

function answer(method: string, asked: ReturnType<typeof parseMessage>): Buffer[] | undefined {
  const isV2 = method.startsWith('/v2.')
  if (method.endsWith('Status')) return [text(1, 'v2'), text(2, 'ok'), text(3, 'key-1')]
  if (method.endsWith('Version')) return [text(1, 'v1beta1')]
  const given = asked.bytes(isV2 ? 1 : 2)
  if (method.endsWith('Encrypt')) {
    const id = randomBytes(8).toString('hex')
    dataKeys.set(id, Buffer.from(given))
    return [text(1, id), ...(isV2 ? [text(2, 'key-1'), annotation] : [])]
  }
  const isComplete = !isV2 || (`${asked.bytes(3)}` === 'key-1' && `${asked.messages(4)[0]?.bytes(2)}` === 'a')
  return isComplete && dataKeys.has(`${given}`) ? [bytesField(1, dataKeys.get(`${given}`))] : undefined
}

const plugin = createServer(async (request, response) => {
  const fields = answer(request.url, parseMessage(Buffer.concat(await request.toArray()).subarray(5)))
  const [header, body] = [Buffer.alloc(5), Buffer.concat(fields ?? [])]
  header.writeUInt32BE(body.length, 1)
  response.setHeader('content-type', 'application/grpc')
  response.addTrailers({ 'grpc-status': fields ? 0 : 5 })
  response.end(Buffer.concat([header, body]))
})

const widgets = {
  metadata: { name: 'widgets.example.com' },
  spec: {
    group: 'example.com',
    scope: 'Cluster',
    names: { plural: 'widgets', kind: 'Widget' },
    versions: [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: { type: 'object' } } }],
  },
}

beforeAll(async () => {
  await once(plugin.listen(socket), 'listening')
  writeFileSync(join(dir, 'encryption.json'), configurationOf(used))
  const flags = [`--encryption-provider-config=${dir}/encryption.json`, '--feature-gates=KMSv1=true']
  const { api, etcd, stop } = await startApi(dir, await ensureClusterPki(openMemoryStore(), 'try'), flags)
  try {
    const metadata = { name: 'one' }
    const create = (path: string, more = {}) =>
      eventually(path, 60_000, () => api.create(path, { metadata, ...more }))
    for (const name of ['secrets', 'configmaps', 'serviceaccounts', 'limitranges'])
      await create(`/api/v1/namespaces/default/${name}`)
    await create('/api/v1/nodes', { spec: { podCIDR: '10.244.3.0/24' } })
    await create('/apis/apps/v1/namespaces/default/controllerrevisions', { revision: 1, data: {} })
    await create('/apis/networking.k8s.io/v1/namespaces/default/ingresses', {
      spec: { defaultBackend: { service: { name: 'web', port: { number: 80 } } } },
    })
    await create('/apis/rbac.authorization.k8s.io/v1/clusterroles')
    await create('/apis/apiextensions.k8s.io/v1/customresourcedefinitions', widgets)
    await create('/apis/example.com/v1/widgets', { apiVersion: 'example.com/v1', kind: 'Widget' })
    await create('/api/v1/namespaces/default/secrets', { metadata: { name: 'deleted' } })
    await api.delete('/api/v1/namespaces/default/secrets/deleted')
    await eventually('the Service', 60_000, () => api.get('/api/v1/namespaces/default/services/kubernetes'))
    const tools = await folderOf(etcdRecipe(componentVersions(kubernetes.defaultVersion)))
    await execa(join(tools, 'etcdctl'), [`--endpoints=${etcd}`, 'snapshot', 'save', snapshot])
  } finally {
    await stop()
  }
}, 600_000)

afterAll(() => {
  plugin.close()
  rmSync(dir, { recursive: true, force: true })
})

test('the configuration that wrote the data reads all of it', async () => {
  expect(await read(used)).toMatchObject({
    unreadable: [],
    prefixes: ['/registry'],
    alarms: [],
    apiAddress: '10.96.0.1',
    nodeCidrs: ['10.244.3.0/24'],
  })
})

test('other keys of the same names read nothing, and deleted objects do not count', async () => {
  const { unreadable } = await read(rules())

  const counts = Object.fromEntries(unreadable.map(({ resource, count }) => [resource, count]))
  expect(counts).toMatchObject({
    secrets: 1,
    nodes: 1,
    'widgets.example.com': 1,
    'ingresses.networking.k8s.io': 1,
  })
  expect(Object.keys(counts)).toEqual(expect.arrayContaining(['configmaps', 'namespaces', 'services']))
})

test('a KMS plugin decrypts the data keys until it loses them', async () => {
  const requests = (await read(used)).kmsUses.flatMap((one) => one.requests)
  const failures = () => Promise.all(requests.map(async (one) => (await askKms({ socket, ...one })).failure))
  expect(requests.map(({ version }) => version).sort()).toEqual(['v1', 'v2'])

  expect(await failures()).toEqual([undefined, undefined])
  dataKeys.clear()

  expect(await failures()).toEqual([expect.any(String), expect.any(String)])
})
