import { createHash } from 'node:crypto'
import { createServer, type Server } from 'node:http'
import { connect, type Socket } from 'node:net'
import type { ApiFront } from './api-front.ts'

/**
 * An EC2 Instance Connect Endpoint: a WebSocket whose messages are the bytes of a connection to an instance's SSH port.
 * It takes signed requests only, but does not check the signature.
 */
export function sshEntrance(allows: ApiFront['allows']): Server {
  const server = createServer()
  server.on('upgrade', async ({ url = '', headers }, socket: Socket) => {
    socket.on('error', () => socket.destroy())
    const where = new URL(url, 'http://entrance')
    const { pathname, searchParams: asked } = where
    const [caller = '', , region = '', service = ''] = asked.get('X-Amz-Credential')?.split('/') ?? []
    const isAllowed =
      pathname === '/openTunnel' &&
      asked.get('instanceConnectEndpointId') === 'eice-12345678' &&
      /^[0-9a-f]{64}$/.test(asked.get('X-Amz-Signature') ?? '') &&
      (await allows(caller, {
        service,
        region,
        action: 'OpenTunnel',
        method: 'GET',
        url: where,
        headers,
        parameters: asked,
      }))
    if (!isAllowed) return socket.end('HTTP/1.1 403 Forbidden\r\n\r\n')
    const ssh = connect(Number(asked.get('remotePort')), asked.get('privateIpAddress') ?? '')
    ssh.on('error', () => socket.destroy())
    ssh.on('connect', () => {
      socket.write(
        `HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: ${accepted(headers['sec-websocket-key'] ?? '')}\r\n\r\n`,
      )
    })
    ssh.on('data', (data) => socket.write(Buffer.concat([header(data.length), data])))
    ssh.on('close', () => socket.end(Buffer.from([0x88, 2, 1000 >> 8, 1000 & 0xff])))
    socket.on('close', () => ssh.destroy())
    let rest = Buffer.alloc(0)
    socket.on('data', (data: Buffer) => {
      rest = Buffer.concat([rest, data])
      for (let frame = firstFrame(rest); frame; frame = firstFrame(rest)) {
        rest = rest.subarray(frame.bytes)
        if (frame.payload.length > 65_000) socket.destroy()
        else if (frame.kind === 2) ssh.write(frame.payload)
        else if (frame.kind === 8) ssh.end()
      }
    })
  })
  return server
}

/** RFC 6455, section 4.2.2. */
const accepted = (key: string): string =>
  createHash('sha1').update(`${key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`).digest('base64')

function header(length: number): Buffer {
  if (length < 126) return Buffer.from([0x82, length])
  const long = Buffer.alloc(10)
  long.writeUInt16BE(0x827f)
  long.writeBigUInt64BE(BigInt(length), 2)
  return long
}

/** A client's frame, whose payload is always masked; undefined until it is complete. */
function firstFrame(data: Buffer): { kind: number; payload: Buffer; bytes: number } | undefined {
  const short = (data[1] ?? 0) & 0x7f
  const maskAt = short === 126 ? 4 : short === 127 ? 10 : 2
  const begin = maskAt + 4
  if (data.length < begin) return undefined
  const length =
    short === 126 ? data.readUInt16BE(2) : short === 127 ? Number(data.readBigUInt64BE(2)) : short
  if (data.length < begin + length) return undefined
  const payload = Buffer.from(data.subarray(begin, begin + length))
  for (let at = 0; at < length; at++) payload[at] = (payload[at] ?? 0) ^ (data[maskAt + (at % 4)] ?? 0)
  return { kind: (data[0] ?? 0) & 0x0f, payload, bytes: begin + length }
}
