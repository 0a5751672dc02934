import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { connect, createServer } from 'node:tls'
import { beforeAll, expect, test } from 'vitest'
import { certificatesIn, isIssuedBy, issueCertificate } from '../../../src/state/pki/certificates.ts'
import { type ClusterPki, ensureClusterPki } from '../../../src/state/pki/cluster-pki.ts'
import { newRotation, nextStage, type Rotation } from '../../../src/state/pki/rotation.ts'
import { createSecretsKey, nextSecretsKeys, secretsKeysFormat } from '../../../src/state/pki/secrets-keys.ts'
import { keys } from '../../../src/state/store/keys.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'

const stages = ['before', 'trust', 'sign', 'retire', 'done'] as const
const found = {} as Record<(typeof stages)[number], ClusterPki>

beforeAll(async () => {
  const store = openMemoryStore()
  found.before = await ensureClusterPki(store, 'try')
  const { ca, frontProxyCa, etcdCa } = found.before
  let rotation: Rotation = await newRotation({ ca, 'front-proxy-ca': frontProxyCa, 'etcd-ca': etcdCa })
  for (const stage of stages.slice(1)) {
    await store.put(keys.rotation('try'), JSON.stringify(rotation))
    found[stage] = await ensureClusterPki(store, 'try')
    rotation = nextStage(rotation)
  }
})

test('machines in neighbouring stages accept each other’s certificates, for every authority', async () => {
  for (const [index, stage] of stages.slice(1).entries()) {
    const [older, newer] = [found[stages[index] ?? 'before'], found[stage]]
    for (const name of ['ca', 'frontProxyCa', 'etcdCa'] as const) {
      for (const [one, other] of [
        [older, newer],
        [newer, older],
      ] as const) {
        const { certPem } = await issueCertificate(one[name], { commonName: 'x', usages: 'client' })
        const trusted = other[name].trustedPem.split(/(?<=END CERTIFICATE-----\n)/)
        expect(
          trusted.some((authority) => isIssuedBy(certPem, authority)),
          `${name} in ${stage}`,
        ).toBe(true)
      }
    }
  }
})

test('at the end only the new authorities are left, and their keys are new', () => {
  expect(found.done).toEqual(found.retire)
  expect(found.done.ca.trustedPem).toBe(found.done.ca.certPem)
  expect(found.done.ca.keyPem).not.toBe(found.before.ca.keyPem)
  expect(found.done.serviceAccount).toEqual(found.before.serviceAccount)
})

test('the new authority vouches for no other at any stage', () => {
  for (const stage of stages)
    for (const bridge of certificatesIn(found[stage].ca.crossSignedPem))
      expect(isIssuedBy(bridge, found.done.ca.certPem), stage).toBe(false)
})

test.each([
  ['only the old authority', 'before', 'done'],
  ['both', 'sign', 'trust'],
  ['both', 'sign', 'sign'],
] as const)('a client that knows %s can verify an apiserver', async (_, client, server) => {
  const { ca } = found[server]
  const own = await issueCertificate(ca, { commonName: 'x', ipAddresses: ['127.0.0.1'], usages: 'server' })
  const listener = createServer({ cert: own.certPem + ca.crossSignedPem, key: own.keyPem }, (socket) =>
    socket.end(),
  )
  listener.listen(0, '127.0.0.1')
  await once(listener, 'listening')
  const { port } = listener.address() as AddressInfo

  const socket = connect({ host: '127.0.0.1', port, ca: found[client].ca.trustedPem })
  await once(socket, 'secureConnect')

  expect(socket.authorized).toBe(true)
  socket.destroy()
  listener.close()
})

test('a key for Secrets is read by all before one writes with it, and goes last', () => {
  const old = createSecretsKey()
  const trust = nextSecretsKeys({ keys: [old], encrypts: true })
  const [, made] = trust.keys
  const sign = nextSecretsKeys(trust)
  const done = nextSecretsKeys(sign)

  expect(trust).toEqual({ keys: [old, made], encrypts: true, rotation: 'trust' })
  expect(sign).toEqual({ keys: [made, old], encrypts: true, rotation: 'sign' })
  expect(done).toEqual({ keys: [made], encrypts: true })
  for (const record of [trust, sign, done])
    expect(secretsKeysFormat.parse(secretsKeysFormat.write(record), 'keys')).toEqual(record)
})
