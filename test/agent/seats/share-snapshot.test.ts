import { randomBytes } from 'node:crypto'
import { subscribe } from 'node:diagnostics_channel'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer as createTlsServer } from 'node:https'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { zstdCompressSync } from 'node:zlib'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { fetchSnapshot, shareSnapshot } from '../../../src/agent/seats/tasks/share-snapshot.ts'
import { createAuthority, issueCertificate } from '../../../src/state/pki/certificates.ts'

async function memberOf(ca) {
  const request = { commonName: 'a', ipAddresses: ['127.0.0.1'], usages: 'both' } as const
  const { certPem, keyPem } = await issueCertificate(ca, request)
  return { ca: ca.certPem, cert: certPem, key: keyPem }
}

const pki = await memberOf(await createAuthority('etcd-ca'))
const content = randomBytes(8e6)
let folder: string
let shared: { address: string; id: string; port: number }
const at = (name: string) => join(folder, name)

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'share-'))
  writeFileSync(at('source'), content)
  const probe = createServer()
  await new Promise((resolve) => probe.listen(0, '127.0.0.1', resolve))
  shared = { address: '127.0.0.1', id: 'attempt-2', port: probe.address().port }
  await new Promise((resolve) => probe.close(resolve))
})
afterEach(() => rmSync(folder, { recursive: true }))

test('masters that ask before the source listens, and before it has the snapshot, get all of it', async () => {
  const fetching = ['b', 'c'].map((name) => fetchSnapshot(shared, pki, at(name), 20_000))
  await sleep(200)

  await Promise.all([shareSnapshot(shared, pki, 2, sleep(300, at('source'))), ...fetching])

  expect(['b', 'c'].map((name) => readFileSync(at(name)).equals(content))).toEqual([true, true])
})

test('neither another cluster nor another attempt gets the snapshot', async () => {
  const sharing = shareSnapshot(shared, pki, 1, Promise.resolve(at('source')))
  const stranger = { ...(await memberOf(await createAuthority('etcd-ca'))), ca: pki.ca }

  await expect(fetchSnapshot({ ...shared, id: 'attempt-1' }, pki, at('b'))).rejects.toThrow('404')
  await expect(fetchSnapshot(shared, stranger, at('b'), 0)).rejects.toThrow()

  await Promise.all([fetchSnapshot(shared, pki, at('b')), sharing])
})

test('if the source cannot take its snapshot, the others fail too', async () => {
  const failing = sleep(200).then(() => Promise.reject(new Error('damaged')))
  failing.catch(() => {})

  const [sharing, fetching] = [shareSnapshot(shared, pki, 1, failing), fetchSnapshot(shared, pki, at('b'))]

  await expect(fetching).rejects.toThrow('socket hang up')
  await sharing
})

test('the source stops listening if a master never asks', async () => {
  await shareSnapshot(shared, pki, 2, Promise.resolve(at('source')), 50)

  await expect(fetchSnapshot(shared, pki, at('b'), 0)).rejects.toThrow('ECONNREFUSED')
})

test('a master that fails during the transfer does not hold the other one up', async () => {
  const sharing = shareSnapshot(shared, pki, 2, Promise.resolve(at('source')))
  const failing = fetchSnapshot(shared, pki, '/dev/full').catch(String)

  await Promise.all([fetchSnapshot(shared, pki, at('c')), sharing])

  expect(await failing).toContain('ENOSPC')
  expect(readFileSync(at('c')).equals(content)).toBe(true)
})

test('a master that is late still gets a snapshot that is later', async () => {
  const { promise, resolve } = Promise.withResolvers<string>()
  const sharing = shareSnapshot(shared, pki, 1, promise, 0)
  await sleep(50)

  subscribe('http.server.request.start', () => resolve(at('source')))
  await Promise.all([sharing, fetchSnapshot(shared, pki, at('b'))])

  expect(readFileSync(at('b')).equals(content)).toBe(true)
})

async function whileSourceStalls(fetch) {
  const server = createTlsServer(pki, (_, response) =>
    response.write(zstdCompressSync(content.subarray(0, 1.5e6))),
  )
  await new Promise((resolve) => server.listen(shared.port, shared.address, resolve))
  return fetch().finally(() => server.close().closeAllConnections())
}

test('a receiver whose disk is full fails at once, even if the source has stalled', async () => {
  const fetching = whileSourceStalls(() => fetchSnapshot(shared, pki, '/dev/full'))

  await expect(fetching).rejects.toMatchObject({ code: 'ENOSPC' })
})

test('a receiver gives up on a source that has stalled', async () => {
  const fetching = whileSourceStalls(() => fetchSnapshot(shared, pki, at('b'), 20_000, 200))

  await expect(fetching).rejects.toThrow('no data for 0.2 s')
})
