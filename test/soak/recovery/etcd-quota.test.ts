import { type ChildProcess, spawn } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { spaceKeeper } from '../../../src/agent/etcd/keep-space.ts'
import { type EtcdClient, etcdClient } from '../../../src/kube/etcd/client.ts'
import { freeSpace, publishDiskSpace } from '../../../src/kube/etcd/space.ts'
import { createAuthority, issueCertificate } from '../../../src/state/pki/certificates.ts'
import { testGate } from '../../agent/actions/test-gate.ts'
import { etcdBinaries, freePort, killChild } from '../../e2e/support/etcd.ts'
import { eventually } from '../../e2e/support/wait.ts'

const quotaBytes = 16 * 2 ** 20
/** Each commit copies a page with several values. Larger ones would fill the file with those copies instead of data. */
const value = 'x'.repeat(2 ** 16)

let folder: string
let child: ChildProcess
let client: EtcdClient
let tls: { ca: string; cert: string; key: string }

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'hf-quota-'))
  const { etcd } = await etcdBinaries()
  const authority = await createAuthority('etcd-ca')
  const own = await issueCertificate(authority, {
    commonName: 'a',
    ipAddresses: ['127.0.0.1'],
    usages: 'both',
  })
  const file = (name: string, content: string): string => {
    writeFileSync(join(folder, name), content, { mode: 0o600 })
    return join(folder, name)
  }
  const url = `https://127.0.0.1:${await freePort()}`
  const words = [
    `--data-dir=${join(folder, 'data')}`,
    `--listen-client-urls=${url}`,
    `--advertise-client-urls=${url}`,
    `--listen-peer-urls=http://127.0.0.1:${await freePort()}`,
    `--trusted-ca-file=${file('ca.crt', authority.certPem)}`,
    `--cert-file=${file('a.crt', own.certPem)}`,
    `--key-file=${file('a.key', own.keyPem)}`,
    '--client-cert-auth',
    `--quota-backend-bytes=${quotaBytes}`,
    '--unsafe-no-fsync',
    '--log-level=error',
  ]
  child = spawn(etcd, words, { stdio: 'ignore' })
  tls = { ca: authority.certPem, cert: own.certPem, key: own.keyPem }
  client = etcdClient({ endpoints: [url], ...tls })
  await eventually('etcd', 20_000, () => client.put('ready', 'yes'))
})

afterAll(async () => {
  client?.close()
  await killChild(child)
  rmSync(folder, { recursive: true, force: true })
})

async function fill(keyOf: (index: number) => string): Promise<void> {
  for (let index = 0; index < 640; index += 1) await client.put(keyOf(index), value)
}

test('an etcd that is full of old revisions takes writes again, although another seat is silent', async () => {
  const silent = etcdClient({ ...tls, endpoints: [`https://127.0.0.1:${await freePort()}`] })
  await expect(fill(() => 'same')).rejects.toMatchObject({ kind: 'no-space' })

  expect(await freeSpace([silent, client], quotaBytes)).toBeUndefined()

  await client.put('after', 'yes')
  expect(await client.alarms()).toEqual([])
})

/** One agent's rounds, a minute apart. Each returns what it reports. */
function keeper() {
  const { gate, clock } = testGate()
  const keep = spaceKeeper('main', gate)
  return (clients: EtcdClient[], quota: number, autoDefrag = true) => {
    clock.ms += 60_000
    const kept = clients.map((one) => ({ ...one, close() {} }))
    return keep(kept, { quotaBytes: quota, autoDefrag }).catch((error) => error.message)
  }
}

test('an agent waits while defragmentation is off or the disk is too full', async () => {
  await publishDiskSpace(client, 'master-a', 2 ** 20)
  await expect(fill(() => 'same')).rejects.toMatchObject({ kind: 'no-space' })

  expect(await keeper()([client], quotaBytes)).toContain('master-a')
  await publishDiskSpace(client, 'master-a', 2 ** 30)
  expect(await keeper()([client], quotaBytes, false)).toContain('autoDefrag')
  expect(await client.alarms()).toHaveLength(1)
  expect(await keeper()([client], quotaBytes)).toBeUndefined()

  await client.put('after', 'yes')
})

test('one that is full of data says so, and takes writes again once some of it is deleted', async () => {
  await expect(fill((index) => `key-${index}`)).rejects.toMatchObject({ kind: 'no-space' })

  // Defragmenting shrinks the file, so more than half of the quota counts as full.
  const keep = keeper()
  expect(await keep([client], quotaBytes / 2)).toContain('writes are rejected')
  const unpaused = { ...client, defragment: () => Promise.reject(new Error('nothing was deleted since')) }
  expect(await keep([unpaused], quotaBytes / 2)).toContain('writes are rejected')
  await expect(client.put('still', 'full')).rejects.toMatchObject({ kind: 'no-space' })
  // Backups rely on it: for the revision of a compaction, only this question gets a fresh hash.
  const { hashRevision, compactRevision } = await client.hashKv(0)
  expect(compactRevision).toBe(hashRevision)
  expect((await client.hashKv(hashRevision)).compactRevision).toBeLessThan(hashRevision)
  await client.delete('key-', { prefix: true })
  expect(await keep([client], quotaBytes)).toBeUndefined()

  await client.put('after', 'yes')
})
