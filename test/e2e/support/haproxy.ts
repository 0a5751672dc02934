import { mkdtemp, rm } from 'node:fs/promises'
import { get } from 'node:https'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, beforeEach } from 'vitest'
import { type Home, resolveHome } from '../../../src/base/system/home.ts'
import { balancerState, stopBalancer } from '../../../src/clouds/local/network/balancer.ts'
import type { LocalCluster } from '../../../src/clouds/local/types.ts'
import { type FakeApiserver, fakeApiserver } from './tls-server.ts'

// Loopback addresses of this process's own: others may run the same test at the same time.
const range = `127.77.${1 + (process.pid % 250)}`
export const endpoint = { address: `${range}.9`, port: 16443 }
export const cluster: LocalCluster = { name: 'try', index: 0, endpoint, groups: {} }
export const one = { name: 'one', address: `${range}.1` }
export const two = { name: 'two', address: `${range}.2` }

/** Asks through the endpoint on a new connection. */
export const ask = (path = '/', timeoutMs = 1_000): Promise<string> =>
  new Promise((resolve, reject) => {
    const options = {
      ...endpoint,
      host: endpoint.address,
      path,
      rejectUnauthorized: false,
      agent: false,
      timeout: timeoutMs,
    }
    const request = get(options, (response) => {
      let text = ''
      response.on('data', (chunk: Buffer) => {
        text += chunk.toString()
      })
      response.on('end', () => resolve(text))
      response.on('error', reject)
    })
    request.on('timeout', () => request.destroy(new Error('timeout')))
    request.on('error', reject)
  })

export async function until(what: () => Promise<boolean>, timeoutMs = 3_000): Promise<number> {
  const start = performance.now()
  while (!(await what())) {
    if (performance.now() - start > timeoutMs) throw new Error(`not within ${timeoutMs} ms`)
    await sleep(10)
  }
  return performance.now() - start
}

export const answers = async (times: number): Promise<Set<string>> => {
  const seen = new Set<string>()
  for (let index = 0; index < times; index++) seen.add(await ask())
  return seen
}

/** A server that has just come up gets few connections. */
export const reaches = (name: string): Promise<number> => until(async () => (await ask()) === name, 20_000)

export let folder: string
export let home: Home
export let servers: FakeApiserver[]

export const up = async (names: string[]) =>
  until(async () => {
    const state = await balancerState(home, cluster)
    const ready = state?.servers.filter((server) => server.state === 'up').map((server) => server.name)
    return JSON.stringify(ready?.sort()) === JSON.stringify(names)
  })

export async function releaseAfter(ms: number): Promise<void> {
  await sleep(ms)
  for (const server of servers) server.release()
}

/** Gives each test a home for a real HAProxy, and two TLS servers. */
export function useHaproxy(): void {
  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'hf-balancer-'))
    // The cache is the user's: it has HAProxy.
    home = { ...resolveHome({ HOLDFAST_HOME: folder }), cache: resolveHome().cache }
    servers = [await fakeApiserver('one', one.address, 6443), await fakeApiserver('two', two.address, 6443)]
  })

  afterEach(async () => {
    await stopBalancer(home, cluster)
    for (const server of servers) await server.stop().catch(() => {})
    await rm(folder, { recursive: true, force: true })
  })
}
