import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { createServer, type Server, type Socket } from 'node:net'
import { connect, type SecureContext } from 'node:tls'
import { isErrno } from '../../../../base/errors.ts'
import type { Link } from '../../../../core/healing/pool.ts'

/** Tests connectivity to the etcd ports between masters and spares. */

const timeoutMs = 2_000

/** More than a jumbo frame, so that it fills a packet on any network. */
const largeBytes = 10_000
/** The client speaks first in TLS, so only its hello can carry padding to a peer that does not respond. */
const paddedProtocols = ['http/1.1', ...Array.from({ length: largeBytes / 250 }, () => 'x'.repeat(250))]

/** Only the TCP connection counts. The handshake that follows keeps etcd from logging a rejected connection. */
export function testPort(host: string, port: number, secureContext: SecureContext): Promise<Link> {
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

export interface PeerTest {
  link: Link
  /** Why it failed although the port accepts connections. */
  reason?: string
}

const rejected: PeerTest = { link: 'refused', reason: "it rejects this host's etcd peer certificate" }
const dropped: PeerTest = { link: 'silent', reason: 'large packets do not reach it. Check the MTU' }

/**
 * Connects as this host's etcd member would, with large packets and its peer certificate.
 *
 * A member that is starting or busy may not respond, and a spare does not speak TLS. So once connected, only evidence
 * fails the test: data that the other kernel has not acknowledged, a TLS alert, or a connection that is closed after the
 * handshake. That is how etcd rejects a certificate without the client's address (checkCertSAN in listener_tls.go).
 */
export function testPeerPort(host: string, port: number, secureContext: SecureContext): Promise<PeerTest> {
  return new Promise((resolve) => {
    // Nothing secret is sent, and the other host's own test shows whether its certificate is accepted.
    const options = { secureContext, rejectUnauthorized: false, ALPNProtocols: paddedProtocols }
    const socket = connect({ host, port, ...options })
    let ifEnded: PeerTest = { link: 'silent' }
    const end = (result: PeerTest): void => {
      clearTimeout(timer)
      resolve(result)
      socket.destroy()
    }
    const giveUp = async (): Promise<void> =>
      end(
        socket.connecting
          ? { link: 'silent' }
          : (await hasUnacknowledged(socket))
            ? dropped
            : { link: 'open' },
      )
    const timer = setTimeout(giveUp, timeoutMs)
    socket.on('connect', () => {
      ifEnded = { link: 'open' }
    })
    socket.on('secureConnect', () => {
      ifEnded = rejected
      socket.write('GET /version HTTP/1.0\r\n\r\n')
    })
    socket.on('data', () => end({ link: 'open' })).on('close', () => end(ifEnded))
    socket.on('error', (error: NodeJS.ErrnoException) => {
      if (isErrno(error, 'ECONNREFUSED')) end({ link: 'refused' })
      else end(/ALERT_.*(CERTIFICATE|UNKNOWN_CA)/.test(error.code ?? '') ? rejected : ifEnded)
    })
  })
}

/** Reads the socket's send queue, from lines such as `0: 0100007F:9C40 0100007F:094C 01 00002710:00000000 …`. */
async function hasUnacknowledged({ localPort = 0, remotePort = 0 }: Socket): Promise<boolean> {
  const hex = (port: number): string => port.toString(16).toUpperCase().padStart(4, '0')
  const established = new RegExp(`:${hex(localPort)} \\w+:${hex(remotePort)} 01 (\\w+):`)
  const table = await readFile('/proc/net/tcp', 'utf8').catch(() => '')
  return Number.parseInt(established.exec(table)?.[1] ?? '0', 16) > 0
}

export const worstOf = (links: readonly Link[]): Link =>
  links.includes('silent') ? 'silent' : links.includes('refused') ? 'refused' : 'open'

/** The length of the TLS handshake record that begins with these bytes, or 0. See RFC 8446, section 5.1. */
const helloBytesIn = (first: Buffer): number =>
  first[0] === 22 && first.length >= 5 ? 5 + first.readUInt16BE(3) : 0

/** @returns a toggle for listeners that hang up once the client's hello has arrived. It opens all ports or none. */
export function portHolder(
  places: readonly { host: string; port: number }[],
): (isOn: boolean) => Promise<void> {
  let servers: Server[] = []
  const sockets = new Set<Socket>()
  const accept = (socket: Socket): void => {
    sockets.add(socket)
    socket.on('error', () => {}).on('close', () => sockets.delete(socket))
    let helloBytes: number | undefined
    socket.on('data', (chunk: Buffer) => {
      helloBytes ??= helloBytesIn(chunk)
      if (socket.bytesRead >= helloBytes) socket.destroy()
    })
    socket.setTimeout(2 * timeoutMs, () => socket.destroy())
  }
  const close = (): void => {
    for (const server of servers.splice(0)) server.close()
    for (const socket of sockets) socket.destroy()
  }
  return async (isOn) => {
    if (!isOn) return close()
    if (servers.length > 0) return
    servers = places.map((place) =>
      createServer(accept)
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
