import { once } from 'node:events'
import { createServer } from 'node:https'
import { connect } from 'node:net'
import { expect, onTestFinished, test, vi } from 'vitest'
import { HoldfastError } from '../../../src/base/errors.ts'
import {
  certificateName,
  openClients,
  patiently,
} from '../../../src/control-plane/kubeadm/connect/clients.ts'
import { createAuthority, issueCertificate } from '../../../src/state/pki/certificates.ts'
import { printed } from './printed.ts'

const authority = await createAuthority('kubernetes')
const serving = await issueCertificate(authority, {
  commonName: 'api',
  dnsNames: [certificateName],
  usages: 'server',
})
const ca = Buffer.from(authority.certPem).toString('base64')
const files = printed({
  '/etc/kubernetes/admin.conf': JSON.stringify({
    'current-context': 'admin',
    contexts: [{ name: 'admin', context: { cluster: 'shop', user: 'admin' } }],
    clusters: [{ name: 'shop', cluster: { server: 'https://shop', 'certificate-authority-data': ca } }],
    users: [{ name: 'admin', user: {} }],
  }),
  '/etc/kubernetes/manifests/kube-apiserver.yaml': JSON.stringify({
    spec: { containers: [{ name: 'kube-apiserver', command: ['kube-apiserver'] }] },
  }),
})

/** A master whose apiserver counts how often it is asked whether it is ready. */
async function master(name: string) {
  const state = { probes: 0, isReady: true }
  const server = createServer({ key: serving.keyPem, cert: serving.certPem }, (request, response) => {
    if (request.url?.startsWith('/readyz')) state.probes += 1
    response.writeHead(state.isReady ? 200 : 500).end(name)
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  const host = {
    name,
    run: async () => ({ stdout: files }),
    relay: async () => connect(server.address().port, '127.0.0.1'),
  }
  return { host, state }
}

const clientsOf = (masters) =>
  openClients({ cluster: 'shop', masters: masters.map(({ host }) => host), timeoutMs: 20_000 })

test('callers that need the API at the same time share one probe of each master', async () => {
  const masters = await Promise.all(['a', 'b', 'c'].map(master))
  const clients = clientsOf(masters)

  await Promise.all(Array.from({ length: 20 }, clients.api))

  await expect.poll(() => masters.map(({ state }) => state.probes), { timeout: 20_000 }).toEqual([1, 1, 1])
})

test('a round probes each master once, and the next round probes again', async () => {
  const masters = await Promise.all(['a', 'b', 'c'].map(master))
  const clients = clientsOf(masters)

  for (const round of [clients.round(), clients.round()]) {
    await Promise.all(masters.map(({ host }) => round.requireReady(host)))
    await round.api()
    await round.readyMaster()
  }

  expect(masters.map(({ state }) => state.probes)).toEqual([2, 2, 2])
})

test('a round moves to another master once its own fails', async () => {
  const [a, b] = await Promise.all(['a', 'b'].map(master))
  const round = clientsOf([a, b]).round()
  const [own, other] = (await round.readyMaster()).host.name === 'a' ? [a, b] : [b, a]

  own.state.isReady = false

  expect(await round.readApi((api) => api.rawGet('/version'))).toBe(other.host.name)
  expect((await round.readyMaster()).host).toBe(other.host)
})

test('a round notices an apiserver that only serves its open connections', async () => {
  const only = await master('a')
  const clients = clientsOf([only])
  await clients.round().api()

  only.host.relay = () => Promise.reject(new Error('refused'))

  await expect(clients.round().requireReady(only.host)).rejects.toThrow(/refused/)
})

test('a later caller gets a new probe, after a success and after a failure', async () => {
  const only = await master('a')
  const clients = clientsOf([only])
  await clients.api()

  only.state.isReady = false
  await expect(clients.api()).rejects.toMatchObject({ code: 'no-master' })

  only.state.isReady = true
  expect(await clients.readApi((api) => api.rawGet('/version'))).toBe('a')
})

test('a patient caller waits for an apiserver that is briefly not ready', async () => {
  const [only, spare] = await Promise.all(['a', 'b'].map(master))
  spare.host.run = async () => ({ stdout: printed({}) })
  const clients = clientsOf([only, spare])
  only.state.isReady = false

  await expect(clients.api()).rejects.toMatchObject({
    code: 'no-master',
    remedy: expect.stringContaining('host diagnose --cluster shop'),
  })
  const waiting = patiently(clients.readyMaster)()
  await expect.poll(() => only.state.probes, { timeout: 20_000 }).toBeGreaterThan(1)
  only.state.isReady = true

  expect((await waiting).host).toBe(only.host)
})

test('a patient caller does not repeat logins that every master has rejected', async () => {
  const masters = await Promise.all(['a', 'b'].map(master))
  const run = vi.fn(() => Promise.reject(new HoldfastError('host-login-failed', 'rejected')))
  for (const { host } of masters) host.run = run

  await expect(patiently(clientsOf(masters).api)()).rejects.toMatchObject({ code: 'no-master' })

  expect(run).toHaveBeenCalledTimes(2)
})

test('a patient caller does not wait when several apiservers fail together', async () => {
  const masters = await Promise.all(['a', 'b', 'c'].map(master))
  for (const { state } of masters) state.isReady = false

  await expect(patiently(clientsOf(masters).api)()).rejects.toMatchObject({ code: 'no-master' })

  expect(masters.map(({ state }) => state.probes)).toEqual([1, 1, 1])
})

test('a patient caller gives up on an apiserver that stays down', async () => {
  const only = await master('a')
  only.state.isReady = false

  await expect(patiently(clientsOf([only]).api, 0)()).rejects.toThrow(/No master of shop is responding/)
})

test('a patient caller does not take a rejected login for the only apiserver', async () => {
  const [only, spare] = await Promise.all(['a', 'b'].map(master))
  only.host.run = vi.fn(() => Promise.reject(new HoldfastError('host-login-failed', 'rejected')))
  spare.host.run = async () => ({ stdout: printed({}) })

  await expect(patiently(clientsOf([only, spare]).api, 500)()).rejects.toMatchObject({ code: 'no-master' })

  expect(only.host.run).toHaveBeenCalledTimes(1)
})
