import { request } from 'node:http'
import { gzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { pageFiles } from '../../../src/features/web/server.ts'
import { serveStandIn, viewOf } from './stand-in.ts'

function ask(link: string, path: string, { method = 'GET', headers = {}, body = '' } = {}): Promise<number> {
  const { origin, hash } = new URL(link)
  const authorization = `Bearer ${hash.replace('#token=', '')}`
  return new Promise((resolve, reject) =>
    request(
      `${origin}${path}`,
      { method, headers: { authorization, ...headers }, agent: false },
      (response) => resolve(response.resume().statusCode ?? 0),
    )
      .on('error', reject)
      .end(body),
  )
}

const job = '/api/clusters/try/job'
const fleetJob = '/api/fleets/shop/job'
const drain = { method: 'POST', body: '{"kind":"drain","member":"east"}' }
const backUp = { method: 'POST', body: '{"kind":"back-up"}' }

test.each([
  [{ authorization: '' }, 401],
  [{ authorization: 'Bearer wrong' }, 401],
  [{ host: 'other.example:80' }, 403],
  [{ host: '127.0.0.1.other.example' }, 403],
  [{ origin: 'http://other.example' }, 403],
  [{ origin: 'http://127.0.0.1:1' }, 403],
  [{ origin: 'null' }, 403],
])('a request with %j reads and starts nothing', async (headers, status) => {
  const { url, actions } = await serveStandIn()

  expect(await ask(url, '/api/clusters', { headers })).toBe(status)
  expect(await ask(url, job, { ...backUp, headers })).toBe(status)
  expect(await ask(url, '/api/fleets', { headers })).toBe(status)
  expect(await ask(url, fleetJob, { ...drain, headers })).toBe(status)
  expect(actions).toEqual([])
})

test('its own page gets through, also through a tunnel with another port', async () => {
  const { url, actions } = await serveStandIn()
  const headers = { host: 'localhost:9000', origin: 'http://localhost:9000' }

  expect(await ask(url, job, { ...backUp, headers })).toBe(200)
  expect(await ask(url, '/api/clusters/other')).toBe(404)
  expect(actions).toEqual([{ kind: 'back-up' }])
})

test.each([
  '',
  '{"kind":"delete"}',
  '{"kind":"drain"}',
  '{"kind":"drill","drill":"none"}',
  '{"kind":"stop","machine":"a","component":"sshd"}',
])('the action %j is refused', async (body) => {
  const { url, actions } = await serveStandIn()

  expect(await ask(url, job, { method: 'POST', body })).toBe(400)
  expect(await ask(url, fleetJob, { method: 'POST', body })).toBe(400)
  expect(actions).toEqual([])
})

test('a read-only server refuses actions, even with the token', async () => {
  const { url, actions } = await serveStandIn(viewOf(), { isReadOnly: true })

  expect(await ask(url, job, backUp)).toBe(403)
  expect(await ask(url, fleetJob, drain)).toBe(403)
  expect(await ask(url, job, { method: 'DELETE' })).toBe(403)
  expect(await ask(url, '/api/clusters/try')).toBe(200)
  expect(actions).toEqual([])
})

test('a port that is taken is named', async () => {
  const port = Number(new URL((await serveStandIn()).url).port)

  await expect(serveStandIn(viewOf(), { port })).rejects.toMatchObject({
    exitCode: 2,
    message: expect.stringContaining(`${port}`),
  })
})

test('the page is at most 150 KB, gzipped', async () => {
  const sizes = [...(await pageFiles()).values()].map(({ content }) => gzipSync(content).length)

  expect(Math.min(...sizes)).toBeGreaterThan(100)
  expect(sizes.reduce((sum, size) => sum + size)).toBeLessThan(150_000)
})
