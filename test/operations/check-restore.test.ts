import { createCipheriv, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readdirSync } from 'node:fs'
import { createServer } from 'node:http2'
import { join } from 'node:path'
import { xsalsa20poly1305 } from '@noble/ciphers/salsa.js'
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { hostConfiguration } from '../../src/control-plane/kubeadm/etcd/configuration.ts'
import { askKms } from '../../src/kube/encryption/kms.ts'
import { bytesField, parseMessage } from '../../src/kube/etcd/protobuf.ts'
import { backupsByName } from '../../src/operations/backups/store.ts'
import { createCluster } from '../../src/operations/cluster/create.ts'
import { refuseUnservable } from '../../src/operations/recovery/check-restore.ts'
import { backupPrivateKey } from '../../src/state/backups/operator-key.ts'
import { snapshotWith, snapshotWithAlarm, stored } from '../state/backups/snapshot.ts'
import { take } from '../state/backups/take.ts'
import { declare, testOperation } from './support.ts'

/** The soak's `restore-check` compares these verdicts with those of a real apiserver. */

let bed: ReturnType<typeof testOperation>
let clock: number

beforeEach(async () => {
  bed = testOperation()
  clock = Date.now() - 3_600_000
  await createCluster(bed.operation, declare())
})
afterEach(() => bed.remove())

const manifest = (name: string, flags: Record<string, string>, version = '1.36.3') =>
  JSON.stringify({
    spec: {
      containers: [
        {
          name,
          image: `${name}:v${version}`,
          command: [name, ...Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`)],
        },
      ],
    },
  })

function master({
  id = 'a',
  rules = undefined,
  apiserver = {},
  controllers = {},
  etcd = {},
  version = undefined,
} = {}) {
  const flags = { ...apiserver, ...(rules && { 'encryption-provider-config': '/keys.yaml' }) }
  const pods = {
    etcd: manifest('etcd', etcd),
    'kube-apiserver': manifest('kube-apiserver', flags, version),
    'kube-controller-manager': manifest('kube-controller-manager', controllers),
  }
  return hostConfiguration(id, pods, rules && JSON.stringify({ resources: rules }))
}

/** The refusal, or "ok". */
async function verdict(snapshot: Buffer, readers: object[], { backup: change = {}, ...target } = {}) {
  const { operation } = bed
  clock += 1000
  const backup = await take(operation, new Date(clock), snapshot, change)
  const access = {
    backup,
    source: await backupsByName(operation, 'try'),
    key: await backupPrivateKey(operation.home),
  }
  const result = await refuseUnservable(operation, access, {
    readers,
    declaredVersion: '1.36.3',
    replacesQuorum: true,
    ...target,
  }).then(
    () => 'ok',
    ({ code, message }) => `${code}: ${message}`,
  )
  expect(readdirSync(operation.home.dir).filter((name) => name.endsWith('.db'))).toEqual([])
  return result
}

const [one, other] = [randomBytes(32), randomBytes(32)]
const provider = (type: string, name = 'k1', secret = one) => ({
  [type]: { keys: [{ name, secret: secret.toString('base64') }] },
})
const rule = (resource: string, ...providers: object[]) => ({ resources: [resource], providers })
const identity = { identity: {} }

function sealed(type: string, path: string, plain = stored()): Record<string, Buffer> {
  const iv = randomBytes({ aescbc: 16, aesgcm: 12, secretbox: 24 }[type])
  const parts = [Buffer.from(`k8s:enc:${type}:v1:k1:`), iv]
  if (type === 'secretbox')
    return { [path]: Buffer.concat([...parts, xsalsa20poly1305(one, iv).encrypt(plain)]) }
  const cipher = createCipheriv(`aes-256-${type.slice(3)}`, one, iv)
  if (type === 'aesgcm') cipher.setAAD(Buffer.from(`/registry/${path}`))
  parts.push(cipher.update(plain), cipher.final())
  return { [path]: Buffer.concat(type === 'aesgcm' ? [...parts, cipher.getAuthTag()] : parts) }
}

describe('encryption', () => {
  test.each(['aescbc', 'aesgcm', 'secretbox'])(
    '%s needs the same provider, key name and key',
    async (type) => {
      const snapshot = snapshotWith(sealed(type, 'secrets/shop/db'))
      const using = (...providers) => verdict(snapshot, [master({ rules: [rule('secrets', ...providers)] })])

      expect(await using(provider(type))).toBe('ok')
      expect(await using(identity, provider(type, 'k1', other), provider(type))).toBe('ok')
      expect(await using(provider(type, 'k2'), identity)).toMatch(
        /^backup-incompatible.*secrets\/shop\/db.*not configured/s,
      )
      expect(await using(provider(type, 'k1', other))).toContain('a different one')
      expect(await using(provider(type === 'aescbc' ? 'aesgcm' : 'aescbc'))).toContain('not configured')
      expect(await verdict(snapshot, [master()])).toContain('not configured')
    },
  )

  test.each([
    ['configmaps/shop/db', 'configmaps', 'secrets'],
    ['configmaps/shop/db', '*.', '*.apps'],
    ['deployments/shop/db', 'deployments.apps', 'deployments'],
    ['minions/a', 'nodes', 'minions'],
    ['ingress/shop/db', '*.networking.k8s.io', 'ingresses'],
    ['example.com/widgets/shop/db', 'widgets.example.com', 'widgets'],
  ])('%s is read with the rule for %s, and not %s', async (path, right, wrong) => {
    const snapshot = snapshotWith(sealed('aescbc', path))
    const using = (name) => verdict(snapshot, [master({ rules: [rule(name, provider('aescbc'), identity)] })])

    expect([await using(right), await using('*.*')]).toEqual(['ok', 'ok'])
    expect(await using(wrong)).toContain(path)
  })

  test('a rule for one resource hides the keys of a wildcard', async () => {
    const rules = [rule('secrets', identity), rule('*.*', provider('aescbc'), identity)]

    expect(await verdict(snapshotWith(sealed('aescbc', 'secrets/a/b')), [master({ rules })])).toContain(
      'not configured',
    )
  })

  test('plain objects need the identity provider, unless they are Events', async () => {
    const readers = [master({ rules: ['secrets', 'events'].map((name) => rule(name, provider('aescbc'))) })]

    expect(await verdict(snapshotWith({ 'secrets/a/b': stored() }), readers)).toContain('`identity`')
    expect(await verdict(snapshotWith({ 'events/a/b': stored() }), readers)).toBe('ok')
  })

  test('every master needs the key', async () => {
    const readers = [master({ rules: [rule('secrets', provider('aescbc'))] }), master({ id: 'b' })]

    expect(await verdict(snapshotWith(sealed('aescbc', 'secrets/a/b')), readers)).toMatch(/ on b$/)
  })

  test('a configuration that is missing or invalid reads nothing', async () => {
    const pods = {
      'kube-apiserver': manifest('kube-apiserver', { 'encryption-provider-config': '/keys.yaml' }),
    }

    expect(() => hostConfiguration('a', pods, undefined)).toThrow('/keys.yaml')
    for (const text of ['', 'secret: [hunter2'])
      expect(await verdict(snapshotWith(), [hostConfiguration('a', pods, text)])).toMatch(
        /^backup-incompatible(?!.*hunter2)/s,
      )
  })

  /** A plugin that can only decrypt the data key `current`. */
  async function startPlugin(): Promise<string> {
    const socket = join(bed.operation.home.dir, 'kms.sock')
    const server = createServer(async (request, response) => {
      const asked = parseMessage(Buffer.concat(await request.toArray()).subarray(5))
      const isKnown =
        `${asked.bytes(request.url === '/v2.KeyManagementService/Decrypt' ? 1 : 2)}` === 'current'
      response.addTrailers(
        isKnown ? { 'grpc-status': 0 } : { 'grpc-status': 5, 'grpc-message': 'no%20such%20key' },
      )
      response.end(Buffer.alloc(5))
    })
    await once(server.listen(socket), 'listening')
    onTestFinished(() => void server.close())
    return socket
  }

  test.each(['v1', 'v2'])('a KMS %s plugin is asked for the keys', async (apiVersion) => {
    const envelope = (key: string) =>
      Buffer.concat([
        Buffer.from(`k8s:enc:kms:${apiVersion}:vault:`),
        ...(apiVersion === 'v1'
          ? [Buffer.from([0, key.length]), Buffer.from(key)]
          : [2, 3].map((field) => bytesField(field, Buffer.from(key)))),
      ])
    const running = await startPlugin()
    const using = (keys: string[], name = 'vault', socket = running) => {
      const snapshot = snapshotWith(
        Object.fromEntries(keys.map((key, at) => [`secrets/a/${at}`, envelope(key)])),
      )
      const kmsAt = () => async (request) => (await askKms({ socket, ...request })).failure
      return verdict(snapshot, [
        { ...master({ rules: [rule('secrets', { kms: { apiVersion, name } })] }), kmsAt },
      ])
    }

    expect(await using(['current', 'current'])).toBe('ok')
    expect(await using(['retired', 'current', 'current'])).toContain('no such key')
    expect(await using(['current'], 'other')).toContain('not configured')
    expect(await using(['current'], 'vault', `${running}.stopped`)).toContain('does not respond')
  })
})

test.each([
  ['1.36.0', ['1.36.3'], '1.36.3', true],
  ['1.35.1', ['1.36.3'], '1.36.3', true],
  ['1.34.1', ['1.36.3'], '1.36.3', false],
  ['1.36.3', ['1.35.1'], '1.35.1', false],
  ['1.36.3', ['1.35.1', '1.36.3'], '1.35.1', true],
  ['1.36.3', ['1.35.1'], '1.36.3', true],
  ['1.37.3', ['1.35.1'], '1.37.3', false],
])(
  'a backup of %s on masters with %j and a spec with %s: %s',
  async (kubernetesVersion, versions, declaredVersion, isOk) => {
    const readers = versions.map((version) => master({ version }))

    const found = await verdict(snapshotWith(), readers, { backup: { kubernetesVersion }, declaredVersion })

    expect(found).toMatch(isOk ? /^ok$/ : /from Kubernetes/)
  },
)

test('the objects have to fit the quota, but a full cluster that lost quorum gets its data back', async () => {
  const snapshot = snapshotWith({ 'configmaps/a/b': randomBytes(100_000) })
  const within = (bytes: number, replacesQuorum: boolean) =>
    verdict(snapshot, [master({ etcd: { 'quota-backend-bytes': bytes } })], { replacesQuorum })

  expect([await within(200_000, true), await within(-1, true), await within(105_000, false)]).toEqual([
    'ok',
    'ok',
    'ok',
  ])
  expect(await within(105_000, true)).toContain('quota')
  expect(await within(90_000, false)).toContain('quota')
})

test.each(['main', 'events'])('the data of etcd %s must not bring a CORRUPT alarm along', async (etcd) => {
  const having = (alarm) => verdict(snapshotWithAlarm(alarm), [master()], { backup: { etcd } })

  expect(await having('NOSPACE')).toBe('ok')
  expect(await having('CORRUPT')).toMatch(/^backup-incompatible.*CORRUPT/)
})

test('the objects have to be where the apiservers look', async () => {
  const moved = master({ apiserver: { 'etcd-prefix': 'shop/' } })

  expect(await verdict(snapshotWith({}, '/shop'), [moved])).toBe('ok')
  expect(await verdict(snapshotWith(), [moved])).toContain('under /registry')
  expect(await verdict(snapshotWith({}, '/shop'), [master()])).toContain('under /shop')
  expect(await verdict(snapshotWith({}, '/shop'), [master()], { backup: { etcd: 'events' } })).toBe('ok')
})

test("Services and Nodes have to be in the cluster's ranges, also if they are encrypted", async () => {
  const snapshot = snapshotWith({
    ...sealed('secretbox', 'services/specs/default/kubernetes', stored(3, '10.96.0.1')),
    'minions/a': stored(1, '10.244.1.0/24'),
  })
  const within = (services: string, pods: string, allocates = true) =>
    verdict(snapshot, [
      master({
        rules: [rule('services', provider('secretbox'))],
        apiserver: { 'service-cluster-ip-range': services },
        controllers: { 'cluster-cidr': pods, 'allocate-node-cidrs': allocates },
      }),
    ])

  expect(await within('10.96.0.0/16,fd00::/108', '10.244.0.0/16')).toBe('ok')
  expect(await within('10.96.0.0/12', '10.32.0.0/16', false)).toBe('ok')
  expect(await within('10.64.0.0/10', '10.32.0.0/16')).toMatch(/10\.96\.0\.1.*10\.244\.1\.0/s)
})

test('a snapshot that was damaged before its checksum was taken is refused', async () => {
  const whole = snapshotWith({ 'configmaps/a/b': randomBytes(20_000) })

  for (const damaged of [whole.subarray(0, -4096), Buffer.from(whole).fill(0, 8192, 12_288)])
    expect(await verdict(damaged, [master()])).toMatch(/^backup-damaged/)
})
