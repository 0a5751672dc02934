import { get } from 'node:https'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { readinessPath } from '../../src/balancer/render.ts'

export const apiserverPort = 6443
const checkEveryMs = 1_000
const checkTimeoutMs = 4_000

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
      const options = { rejectUnauthorized: false, signal: AbortSignal.timeout(checkTimeoutMs) }
      get(`https://${address}:${apiserverPort}${readinessPath}`, options, (answer) =>
        answer.resume().statusCode === 200 ? ready.add(address) : ready.delete(address),
      ).on('error', () => ready.delete(address))
    }
  }, checkEveryMs)
  return server.on('close', () => clearInterval(checking))
}
