import { once } from 'node:events'
import type { IncomingHttpHeaders } from 'node:http2'
import { unescape as unescaped } from 'node:querystring'
import type { Duplex } from 'node:stream'

export interface GrpcResponse {
  /** 0 is success. */
  status: number
  message: string
  body: Buffer
}

/** The status for a method that the server lacks. */
export const unimplemented = 12

/** A message begins with a compression flag and its length. */
const prefixBytes = 5

/**
 * Makes one unary call, and closes the connection. Source: PROTOCOL-HTTP2.md in the gRPC repository.
 * @throws Error if there is no response in time
 */
export async function grpcCall(
  connection: Duplex,
  method: string,
  request: Buffer,
  timeoutMs: number,
): Promise<GrpcResponse> {
  // Few agents ever need it, and they have little memory.
  const session = process
    .getBuiltinModule('node:http2')
    .connect('http://localhost', { createConnection: () => connection })
  // The stream reports the same error.
  session.on('error', () => {})
  try {
    const stream = session.request({
      ':method': 'POST',
      ':path': method,
      'content-type': 'application/grpc',
      te: 'trailers',
    })
    const [headers, chunks]: [IncomingHttpHeaders, Buffer[]] = [{}, []]
    for (const event of ['response', 'trailers']) stream.on(event, (more) => Object.assign(headers, more))
    stream.on('data', (chunk: Buffer) => chunks.push(chunk))
    const prefix = Buffer.alloc(prefixBytes)
    prefix.writeUInt32BE(request.length, 1)
    stream.end(Buffer.concat([prefix, request]))
    const signal = AbortSignal.timeout(timeoutMs)
    await once(stream, 'close', { signal }).catch((error: unknown) => {
      throw signal.aborted ? new Error(`no response within ${timeoutMs} ms`) : error
    })
    const { 'grpc-status': status, 'grpc-message': message = '' } = headers
    if (status === undefined) throw new Error('the connection was closed')
    return {
      status: Number(status),
      message: unescaped(String(message)),
      body: Buffer.concat(chunks).subarray(prefixBytes),
    }
  } finally {
    session.destroy()
    connection.destroy()
  }
}
