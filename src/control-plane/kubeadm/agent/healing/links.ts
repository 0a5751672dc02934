import { once } from 'node:events'
import { createServer, type Server } from 'node:net'
import { connect, type SecureContext } from 'node:tls'
import { isErrno } from '../../../../base/errors.ts'
import type { Link } from '../../../../core/healing/pool.ts'

/** Tests connectivity to the etcd ports between masters and spares. */

const timeoutMs = 2_000

/** Only the TCP connection counts. The handshake that follows keeps etcd from logging a rejected connection. */
function testPort(host: string, port: number, secureContext: SecureContext): Promise<Link> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, secureContext, checkServerIdentity: () => undefined })
    const timer = setTimeout(() => socket.destroy(), timeoutMs)
    socket.on('connect', () => resolve('open')).on('secureConnect', () => socket.resume().end())
    socket.on('error', (error) => resolve(isErrno(error, 'ECONNREFUSED') ? 'refused' : 'silent'))
    socket.on('close', () => {
      clearTimeout(timer)
      resolve('silent')
    })
  })
}

/** Returns the worst result among these ports. */
export async function testLink(
  address: string,
  ports: readonly number[],
  secureContext: SecureContext,
): Promise<Link> {
  const links = await Promise.all(ports.map((port) => testPort(address, port, secureContext)))
  return links.includes('silent') ? 'silent' : links.includes('refused') ? 'refused' : 'open'
}

/** @returns a toggle for listeners that accept connections and close them immediately. It opens all ports or none. */
export function portHolder(
  places: readonly { host: string; port: number }[],
): (isOn: boolean) => Promise<void> {
  let servers: Server[] = []
  const close = (): void => {
    for (const server of servers.splice(0)) server.close()
  }
  return async (isOn) => {
    if (!isOn) return close()
    if (servers.length > 0) return
    servers = places.map((place) =>
      createServer((socket) => socket.destroy())
        .on('error', () => {})
        .listen(place),
    )
    const results = await Promise.allSettled(servers.map((server) => once(server, 'listening')))
    const failure = results.find((result) => result.status === 'rejected')
    if (!failure) return
    close()
    throw failure.reason
  }
}
