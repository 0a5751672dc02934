import { once } from 'node:events'
import type { ServerResponse } from 'node:http'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { afterEach, expect, test } from 'vitest'
import { watchObjects } from '../../src/agent/object-watch.ts'
import { type KubeObject, kubeApi } from '../../src/kube/api/api.ts'
import { createAuthority, issueCertificate } from '../../src/state/pki/certificates.ts'

const authority = await createAuthority('kubernetes')
const serving = await issueCertificate(authority, {
  commonName: 'api',
  ipAddresses: ['127.0.0.1'],
  usages: 'server',
})
const thing = (name: string, resourceVersion: string, colour = 'red'): KubeObject => ({
  metadata: { name, resourceVersion, labels: { colour } },
})
const until = <T>(look: () => T) => expect.poll(look, { timeout: 20_000, interval: 20 })
let end = (): void => {}
afterEach(() => end())

/** A server with two objects, one on each page, and a watcher that has listed them. */
async function watched() {
  const state = { version: '10', names: ['a', 'b'], lists: 0, changes: 0, from: [] as (string | null)[] }
  let watch: ServerResponse | undefined
  const server = createServer({ key: serving.keyPem, cert: serving.certPem }, (request, response) => {
    const query = new URL(request.url ?? '', 'https://api').searchParams
    if (query.has('watch')) {
      response.flushHeaders()
      watch = response
      state.from.push(query.get('resourceVersion'))
      return
    }
    const page = Number(query.get('continue'))
    if (page === 0 && query.get('limit') !== '1') state.lists += 1
    const metadata = {
      resourceVersion: state.version,
      continue: page + 1 < state.names.length ? `${page + 1}` : '',
    }
    response.end(JSON.stringify({ metadata, items: [thing(state.names[page] ?? '', '1')] }))
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const api = kubeApi({
    server: `https://127.0.0.1:${(server.address() as AddressInfo).port}`,
    ca: authority.certPem,
  })
  const ending = new AbortController()
  end = () => {
    ending.abort()
    api.close()
    server.close().closeAllConnections()
  }
  const known = watchObjects<KubeObject>(async () => api, '/api/v1/things', {
    essence: ({ metadata }) => ({ metadata: { labels: metadata?.labels ?? {} } }),
    onChange: () => {
      state.changes += 1
    },
    reportWaiting: () => {},
    signal: ending.signal,
  })
  await until(() => state.from).toEqual(['10'])
  return {
    state,
    names: () => [...(known()?.keys() ?? [])],
    send: (type: string, object: object) => watch?.write(`${JSON.stringify({ type, object })}\n`),
    finish: () => watch?.end(),
    cut: () => watch?.destroy(),
  }
}

test('a watch that ends continues from its last event or bookmark', async () => {
  const { state, names, send, finish } = await watched()

  send('ADDED', thing('c', '11'))
  send('DELETED', thing('a', '12'))
  finish()
  await until(() => state.from).toEqual(['10', '12'])
  send('BOOKMARK', { metadata: { resourceVersion: '40' } })
  finish()

  await until(() => state.from).toEqual(['10', '12', '40'])
  expect([names(), state.lists]).toEqual([['b', 'c'], 1])
})

test('a connection that breaks causes no new list', async () => {
  const { state, cut } = await watched()

  state.version = '99'
  cut()

  await until(() => state.from).toEqual(['10', '10'])
  expect(state.lists).toBe(1)
})

test('a version that expired causes a new list, which drops what was deleted meanwhile', async () => {
  const { state, names, send } = await watched()

  Object.assign(state, { version: '5000', names: ['b'] })
  send('ERROR', { kind: 'Status', code: 410, reason: 'Expired' })

  await until(() => state.from).toEqual(['10', '5000'])
  expect(names()).toEqual(['b'])
})

test('an etcd that went back to a lower revision causes a new list', async () => {
  const { state, names, cut } = await watched()

  Object.assign(state, { version: '9', names: ['old'] })
  cut()

  await until(() => state.from).toEqual(['10', '9'])
  expect(names()).toEqual(['old'])
})

test('only a change of the essence is a change', async () => {
  const { state, send, finish } = await watched()

  send('MODIFIED', thing('a', '11'))
  send('MODIFIED', thing('a', '12', 'blue'))
  finish()

  await until(() => state.from).toEqual(['10', '12'])
  expect(state.changes).toBe(2)
})
