import { createPublicKey, sign, verify } from 'node:crypto'
import { describe, expect, test } from 'vitest'
import { certificateInfo, verifyPair } from '../../../src/state/pki/certificates.ts'
import {
  ensureClusterPki,
  readAuthorityCertificate,
  startEncrypting,
} from '../../../src/state/pki/cluster-pki.ts'
import { restrictStore } from '../../../src/state/store/access.ts'
import { keys } from '../../../src/state/store/keys.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'

const cluster = 'ha.example.com'

describe("a cluster's authorities", () => {
  test('are three, with the names that kubeadm gives, and a pair for service accounts', async () => {
    const pki = await ensureClusterPki(openMemoryStore(), cluster)

    for (const [pair, name] of [
      [pki.ca, 'kubernetes'],
      [pki.frontProxyCa, 'front-proxy-ca'],
      [pki.etcdCa, 'etcd-ca'],
    ] as const) {
      expect(certificateInfo(pair.certPem)).toMatchObject({ commonName: name, isCa: true })
      expect(verifyPair(pair.certPem, pair.keyPem)).toBe(true)
    }
    const text = Buffer.from('a token')
    const signature = sign('sha256', text, pki.serviceAccount.privatePem)
    expect(verify('sha256', text, createPublicKey(pki.serviceAccount.publicPem), signature)).toBe(true)
  })

  test('of six masters that race all end with the same', async () => {
    const store = openMemoryStore()
    const masters = Array.from({ length: 6 }, (_, i) =>
      restrictStore(store, { role: 'master', cluster, group: `master-${i}`, machineId: `m-${i}` }),
    )

    const found = await Promise.all(masters.map((master) => ensureClusterPki(master, cluster)))

    for (const pki of found) expect(pki).toEqual(found[0])
  })

  test('are the same next time, and a public copy that is missing comes back', async () => {
    const store = openMemoryStore()
    const first = await ensureClusterPki(store, cluster)
    await store.delete(keys.publicAuthority(cluster, 'ca'))

    expect(await ensureClusterPki(store, cluster)).toEqual(first)
    expect(await readAuthorityCertificate(store, cluster, 'ca')).toBe(first.ca.certPem)
  })

  test('no key is among what is public', async () => {
    const store = openMemoryStore()
    await ensureClusterPki(store, cluster)

    const texts = await Promise.all((await store.list(`${cluster}/pki/public/`)).map((key) => store.get(key)))
    expect(texts).toHaveLength(4)
    for (const text of texts) expect(text?.value).not.toContain('PRIVATE')
  })

  test('Secrets are encrypted from the beginning, but not where older apiservers could not read them', async () => {
    const [fresh, old] = [openMemoryStore(), openMemoryStore()]
    const genesis = { uuid: 'x', generation: 1, attempt: 1, phase: 'formed', founders: ['a'] }
    await old.put(keys.genesis(cluster, 'main'), JSON.stringify(genesis))

    const found = await Promise.all([fresh, old].map((store) => ensureClusterPki(store, cluster)))

    expect(found.map(({ secretsKeys }) => secretsKeys.encrypts)).toEqual([true, false])
    for (const { secretsKeys } of found) {
      expect(secretsKeys.keys).toHaveLength(1)
      expect(Buffer.from(secretsKeys.keys[0]?.secret ?? '', 'base64')).toHaveLength(32)
    }
  })

  test('an older cluster begins to encrypt with the key that it has', async () => {
    const store = openMemoryStore()
    const genesis = { uuid: 'x', generation: 1, attempt: 1, phase: 'formed', founders: ['a'] }
    await store.put(keys.genesis(cluster, 'main'), JSON.stringify(genesis))
    const { secretsKeys } = await ensureClusterPki(store, cluster)

    await startEncrypting(store, cluster)

    expect((await ensureClusterPki(store, cluster)).secretsKeys).toEqual({ ...secretsKeys, encrypts: true })
  })

  test.each<[string, (record: string) => string]>([
    ['cut off', (record) => record.slice(0, -10)],
    ['empty', () => ''],
    ['without a key', () => '{"keys":[],"encrypts":true}'],
    [
      'changed in one letter',
      (record) => record.replace(/("secret":")(.)/, (_, head, letter) => head + (letter === 'A' ? 'B' : 'A')),
    ],
  ])('a key for Secrets that is %s is refused and left alone', async (_, damage) => {
    const store = openMemoryStore()
    await ensureClusterPki(store, cluster)
    const key = keys.secretsKeys(cluster)
    const damaged = damage((await store.get(key))?.value ?? '')
    await store.put(key, damaged)

    await expect(ensureClusterPki(store, cluster)).rejects.toMatchObject({ code: 'secrets-key-damaged' })
    expect((await store.get(key))?.value).toBe(damaged)
  })

  test('a pair that does not match is refused and left alone', async () => {
    const store = openMemoryStore()
    const { ca, etcdCa } = await ensureClusterPki(store, cluster)
    const key = keys.privateAuthority(cluster, 'ca')
    const mixed = ca.certPem + etcdCa.keyPem
    await store.put(key, mixed)

    await expect(ensureClusterPki(store, cluster)).rejects.toMatchObject({ code: 'pki-damaged' })
    expect((await store.get(key))?.value).toBe(mixed)
  })
})
