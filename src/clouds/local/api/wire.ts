import { type Agent, type ClientRequest, request as httpRequest } from 'node:http'
import { HoldfastError, messageOf } from '../../../base/errors.ts'
import { StoreConflictError, StoreDeniedError, StoreUnavailableError } from '../../../state/store/store.ts'
import { decodeError, type WireError } from '../../../state/store/wire-error.ts'

export interface Call {
  socketPath: string
  method: 'GET' | 'POST' | 'PUT' | 'DELETE'
  /** Path with query, already encoded. */
  path: string
  /** Sent as JSON, unless it is a stream of bytes. */
  body?: unknown
  connectTimeoutMs?: number
  /** From the start of the call to the last byte of the response. */
  answerTimeoutMs?: number
  /** Reuses connections for reads. Other calls get a fresh connection, because they are not safe to retry. */
  agent?: Agent
}

/** The daemon's response to an uploaded snapshot. Earlier releases send none. */
export interface SnapshotReceipt {
  knowsEtcdChecksum: true
}

export const bytesType = 'application/octet-stream'

export const isBytes = (body: unknown): body is AsyncIterable<Buffer> => Symbol.asyncIterator in Object(body)

/** There was no response in time. The call may or may not have taken effect. */
export class CloudUnavailableError extends HoldfastError {
  /** True if no connection was made, so the call had no effect. */
  readonly neverSent: boolean
  /** True if the call timed out. It may still be in progress. */
  readonly late: boolean
  constructor(reason: string, details: { neverSent: boolean; late: boolean; cause?: unknown }) {
    super('cloud-unavailable', `The local cloud is not responding: ${reason}`, {
      remedy: 'Any holdfast command restarts it, for example `holdfast get clusters`.',
      cause: details.cause,
    })
    this.neverSent = details.neverSent
    this.late = details.late
  }
}

/**
 * Sends one request.
 * @throws CloudUnavailableError, or the error that the other side threw.
 */
export function call<T>(options: Call): Promise<T> {
  const { socketPath, method, path, connectTimeoutMs = 2_000, answerTimeoutMs = 10_000 } = options
  const agent = (method === 'GET' && options.agent) || false
  const { body } = options
  const payload = body === undefined || isBytes(body) ? undefined : JSON.stringify(body)
  return new Promise<T>((resolve, reject) => {
    let connected = false
    let settled = false
    const settle = (act: () => void) => {
      if (settled) return
      settled = true
      clearTimeout(connecting)
      clearTimeout(answering)
      act()
    }
    const fail = (reason: string, cause?: unknown, late = false) =>
      settle(() => {
        request.destroy()
        reject(new CloudUnavailableError(reason, { neverSent: !connected, late, cause }))
      })
    const connecting = setTimeout(() => fail(`no connection within ${connectTimeoutMs} ms`), connectTimeoutMs)
    const answering = setTimeout(
      () => fail(`no response within ${answerTimeoutMs} ms`, undefined, true),
      answerTimeoutMs,
    )
    const headers = {
      ...(payload !== undefined && { 'content-length': Buffer.byteLength(payload) }),
      ...(isBytes(body) && { 'content-type': bytesType }),
    }
    const request = httpRequest({ socketPath, method, path, headers, agent }, (response) => {
      const chunks: Buffer[] = []
      response.on('data', (chunk: Buffer) => chunks.push(chunk))
      response.on('error', (error) => fail(messageOf(error), error))
      response.on('aborted', () => fail('the response was truncated'))
      response.on('end', () => {
        const text = Buffer.concat(chunks).toString('utf8')
        try {
          const answer: unknown = text === '' ? undefined : JSON.parse(text)
          if ((response.statusCode ?? 500) < 300) settle(() => resolve(answer as T))
          else settle(() => reject(decodeError(answer)))
        } catch (error) {
          fail('the response is not JSON', error)
        }
      })
    })
    const onConnect = () => {
      connected = true
      clearTimeout(connecting)
    }
    request.on('socket', (socket) => {
      if (socket.connecting) socket.once('connect', onConnect)
      else onConnect()
    })
    request.on('error', (error) => {
      // The cloud may have restarted since this connection was last used.
      if (request.reusedSocket) settle(() => resolve(call({ ...options, agent: undefined })))
      else fail(messageOf(error), error)
    })
    if (isBytes(body)) writeAll(request, body).catch((error: unknown) => fail(messageOf(error), error))
    else request.end(payload)
  })
}

/** Waits for each write, because the source may reuse its buffer for the next part. */
async function writeAll(request: ClientRequest, parts: AsyncIterable<Buffer>): Promise<void> {
  for await (const part of parts)
    await new Promise((resolve, reject) =>
      request.write(part, (error) => (error ? reject(error) : resolve(part))),
    )
  request.end()
}

/** Status and body for an error. Unknown errors keep their message, but no stack. */
export function encodeError(error: unknown): { status: number; body: { error: WireError } } {
  if (!(error instanceof HoldfastError)) {
    return { status: 500, body: { error: { code: 'local-cloud-failed', message: messageOf(error) } } }
  }
  const { code, message, remedy } = error
  const body = { error: { code, message, ...(remedy ? { remedy } : {}) } as WireError }
  if (error instanceof StoreConflictError)
    return { status: 409, body: { error: { ...body.error, key: error.key } } }
  if (error instanceof StoreDeniedError) return { status: 403, body }
  if (error instanceof StoreUnavailableError) return { status: 503, body }
  return { status: 422, body }
}
