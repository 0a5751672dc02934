import { once } from 'node:events'
import { createServer } from 'node:https'
import { text } from 'node:stream/consumers'
import { standInPki } from './stand-in.ts'

export type Bug =
  | 'stale-read'
  | 'lost-update'
  | 'ignores-version'
  | 'drops-event'
  | 'repeats-event'
  | 'silent'

/** ConfigMaps with conditional updates and watches, as an apiserver has them. `silent` applies updates without an answer. */
export async function startRegisterServer(bug?: Bug) {
  const pki = await standInPki({ ipAddresses: ['127.0.0.1'] })
  const log = []
  const watchers = new Set<(event: object) => void>()
  const versionsOf = (name) =>
    log.filter(({ object }) => object.metadata.name === name).map(({ object }) => object)
  const state = { updates: 0, onReused: 0 }
  const used = new WeakSet()
  const store = (type, { metadata: { name }, data }) => {
    const event = { type, object: { metadata: { name, resourceVersion: String(log.length + 1) }, data } }
    log.push(event)
    for (const tell of watchers) tell(event)
  }
  const server = createServer({ key: pki.serverKey, cert: pki.serverCert }, async (request, response) => {
    const url = new URL(request.url, 'https://apiserver')
    if (used.has(request.socket)) state.onReused += 1
    used.add(request.socket)
    const name = url.pathname.split('/configmaps/')[1]
    const body = JSON.parse((await text(request)) || '{}')
    const reply = (status, value = {}) => response.writeHead(status).end(JSON.stringify(value))
    if (url.searchParams.has('watch')) {
      const tell = (event) => {
        const isHit = Number(event.object.metadata.resourceVersion) % 7 === 0
        if (!(isHit && bug === 'drops-event')) response.write(`${JSON.stringify(event)}\n`)
        if (isHit && bug === 'repeats-event') response.write(`${JSON.stringify(event)}\n`)
      }
      log.slice(Number(url.searchParams.get('resourceVersion'))).forEach(tell)
      watchers.add(tell)
      return response.on('close', () => watchers.delete(tell))
    }
    if (request.method === 'POST') return store('ADDED', body) ?? reply(201)
    if (!name) return reply(200, { metadata: { resourceVersion: String(log.length) } })
    const versions = versionsOf(name)
    if (request.method === 'GET') {
      const isStale = bug === 'stale-read' && versions.length > 3 && Math.random() < 0.3
      return reply(200, versions.at(isStale ? -4 : -1))
    }
    state.updates += 1
    const isCurrent = versions.at(-1).metadata.resourceVersion === body.metadata.resourceVersion
    if (!isCurrent && bug !== 'ignores-version') return reply(409)
    const isHit = state.updates % 3 === 0
    if (!(isHit && bug === 'lost-update')) store('MODIFIED', body)
    return isHit && bug === 'silent' ? request.socket.destroy() : reply(200)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const target = { host: '127.0.0.1', port: server.address().port, serverName: '127.0.0.1', ca: pki.ca }
  const close = () => {
    server.closeAllConnections()
    server.close()
  }
  return { target, state, close }
}
