import { get } from 'node:https'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { readinessPath } from '../../src/kube/balancer/render.ts'

export const apiserverPort = 6443
const checkEveryMs = 1_000
const checkTimeoutMs = 4_000
/** AWS's health checks have no TLS 1.3. These are the suites of ELBSecurityPolicy-2016-08 that work with an ECDSA key. */
const handshake = {
  maxVersion: 'TLSv1.2',
  ciphers: [
    'AES128-GCM-SHA256',
    'AES128-SHA256',
    'AES128-SHA',
    'AES256-GCM-SHA384',
    'AES256-SHA384',
    'AES256-SHA',
  ]
    .map((name) => `ECDHE-ECDSA-${name}`)
    .join(':'),
} as const

/**
 * Like a network load balancer, it uses the masters that are ready, or all of them if none is. It closes connections to
 * masters that are gone.
 * @param accepts stands for its security group
 */
export function loadBalancer(masters: () => string[], accepts: (client: string) => boolean): Server {
  const ready = new Set<string>()
  const open = new Map<Socket, string>()
  let turn = 0
  const server = createServer((client) => {
    const healthy = masters().filter((address) => ready.has(address))
    const targets = healthy.length > 0 ? healthy : masters()
    const address = targets[turn++ % targets.length]
    if (!address || !accepts(client.remoteAddress ?? '')) return client.destroy()
    const master = connect(apiserverPort, address)
    const end = () => {
      open.delete(client)
      client.destroy()
      master.destroy()
    }
    for (const socket of [client, master]) socket.setNoDelay().on('error', end).on('close', end)
    open.set(client, address)
    client.pipe(master).pipe(client)
  })
  const checking = setInterval(() => {
    for (const [client, address] of open) if (!masters().includes(address)) client.destroy()
    for (const address of masters()) {
      const options = { ...handshake, rejectUnauthorized: false, signal: AbortSignal.timeout(checkTimeoutMs) }
      get(`https://${address}:${apiserverPort}${readinessPath}`, options, (answer) =>
        answer.resume().statusCode === 200 ? ready.add(address) : ready.delete(address),
      ).on('error', () => ready.delete(address))
    }
  }, checkEveryMs)
  return server.on('close', () => clearInterval(checking))
}
