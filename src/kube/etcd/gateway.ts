import { Agent, type RequestOptions } from 'node:https'
import { isIP } from 'node:net'
import type { Duplex } from 'node:stream'
import { createSecureContext, type SecureContext } from 'node:tls'
import { messageOf } from '../../base/errors.ts'
import { parseJson } from '../../base/format.ts'
import { softLimit } from '../../base/pool.ts'
import { grpcCall, unimplemented } from '../../base/system/grpc.ts'
import { ConnectionError, readText, sendRequest } from '../../base/system/http.ts'
import { within } from '../../base/time-limit.ts'
import { EtcdError, etcdErrorKind } from './errors.ts'

/** The trusted CA and the client certificate, as PEM. */
export interface EtcdIdentity {
  ca: string
  cert: string
  key: string
}

export interface EtcdConnection extends EtcdIdentity {
  /** Such as `https://a.main.example.com:2379`. Tried in order; see `openGateway` for the failover rules. */
  endpoints: readonly string[]
  /** Timeout for the whole call. Default 5,000. */
  timeoutMs?: number
  /** How long a call waits for a busy connection before it opens another. Default: not at all. */
  sharesConnectionMs?: number
  /** Resolves seat hostnames, which are not in DNS. */
  lookup?: (host: string) => string | undefined
  /** URL of an HTTPS proxy. */
  proxy?: string | undefined
  /** Built from the same identity, for clients that share one. */
  secureContext?: SecureContext
}

/** A machine that is down does not even refuse connections, so try the next endpoint after this time. */
const connectTimeoutMs = 1_000
/** A proxy may need several hops to reach the member. */
const proxiedTimeoutMs = 10_000

export interface Gateway {
  /** @throws EtcdError */
  call<T>(path: string, body?: object, timeoutMs?: number): Promise<T>
  /**
   * Gets a path from the first endpoint as plain text.
   * @throws EtcdError
   */
  text(path: string): Promise<string>
  /**
   * Calls the first endpoint over gRPC, for a method that its JSON gateway lacks.
   * @throws EtcdError
   */
  rpc(method: string, request: Buffer, timeoutMs: number): Promise<Buffer>
  close(): void
}

/**
 * etcd's JSON gateway over mutual TLS. Every call has a timeout, and connections are reused. A write is retried on the
 * next endpoint only if it was certainly not applied: it never connected, or the strict reconfiguration check rejected
 * it. Each member runs that check against its own peer connections, and can consider a peer unreachable for minutes
 * after the peer has come back with a new address.
 */
export function openGateway(connection: EtcdConnection): Gateway {
  const { ca, cert, key, secureContext } = connection
  const agent = new Agent({
    keepAlive: true,
    maxSockets: 4,
    ca,
    cert,
    key,
    secureContext,
    ...(connection.proxy ? { proxyEnv: { HTTPS_PROXY: connection.proxy } } : {}),
  })
  const defaultTimeoutMs = connection.timeoutMs ?? 5_000
  const limitMs = connection.proxy ? proxiedTimeoutMs : connectTimeoutMs

  const open = async (endpoint: string, path: string, body: object | undefined, signal: AbortSignal) => {
    // Node would build one for every connection attempt, in native memory that triggers no garbage collection.
    agent.options.secureContext ??= createSecureContext({ ca, cert, key })
    const url = new URL(path, endpoint)
    const name = url.hostname.replace(/^\[|\]$/g, '')
    return sendRequest(url, {
      agent,
      hostname: connection.lookup?.(name) ?? name,
      // Verify the certificate against the hostname, not the resolved address.
      servername: isIP(name) ? '' : name,
      method: body ? 'POST' : 'GET',
      headers: { 'content-type': 'application/json', host: url.host },
      body: body && JSON.stringify(body),
      connectTimeoutMs: limitMs,
      signal,
    })
  }

  /** Sends to the first reachable endpoint. */
  async function call<T>(path: string, body: object = {}, timeoutMs = defaultTimeoutMs): Promise<T> {
    const signal = AbortSignal.timeout(timeoutMs)
    let last: EtcdError | undefined
    let refused: EtcdError | undefined
    // A reused connection may be stale, so reads get a second attempt.
    const tries = isRead(path) ? connection.endpoints.flatMap((e) => [e, e]) : connection.endpoints
    for (const endpoint of tries) {
      if (last?.kind === 'unreachable' && last.endpoint === endpoint) continue
      try {
        const response = await open(endpoint, path, body, signal)
        const said = await readText(response)
        if (response.statusCode === 404 && !said.startsWith('{'))
          throw new EtcdError('other', unimplemented, endpoint, `${path} was not found`)
        const answer = parse(said, endpoint)
        if (response.statusCode !== 200) throw failure(answer, endpoint, response.statusCode)
        return answer as T
      } catch (error) {
        if (error instanceof EtcdError) {
          if (error.kind !== 'unhealthy-cluster') throw error
          refused ??= error
          continue
        }
        if (signal.aborted) {
          const reason = last ? ` (previous error: ${last.message})` : ''
          throw new EtcdError(
            'timeout',
            4,
            endpoint,
            `${path}: no response within ${timeoutMs} ms${reason}`,
            error,
          )
        }
        const kind = error instanceof ConnectionError && !error.connected ? 'unreachable' : 'timeout'
        last = new EtcdError(kind, 14, endpoint, `${path}: ${messageOf(error)}`, error)
        if (kind === 'timeout' && !isRead(path)) throw last
      }
    }
    throw refused ?? last ?? new EtcdError('unreachable', 14, '(none)', 'no endpoint was given')
  }

  async function text(path: string): Promise<string> {
    const [endpoint = ''] = connection.endpoints
    try {
      return await readText(await open(endpoint, path, undefined, AbortSignal.timeout(defaultTimeoutMs)))
    } catch (error) {
      throw new EtcdError('unreachable', 14, endpoint, `${path}: ${messageOf(error)}`, error)
    }
  }

  async function rpc(method: string, request: Buffer, timeoutMs: number): Promise<Buffer> {
    const [endpoint = ''] = connection.endpoints
    const { hostname, port } = new URL(endpoint)
    const name = hostname.replace(/^\[|\]$/g, '')
    const target = { host: connection.lookup?.(name) ?? name, port, servername: isIP(name) ? '' : name }
    const connecting = new Promise<Duplex>((resolve, reject) => {
      // With a proxy, the agent passes the socket to the callback.
      const socket = agent.createConnection(
        { ...agent.options, ...target, ALPNProtocols: ['h2'] } as RequestOptions,
        (error, tunnel) => (error ? reject(error) : resolve(tunnel)),
      )
      if (!connection.proxy && socket) resolve(socket)
    })
    const { status, message, body } = await within(limitMs, connecting)
      .then((socket) => grpcCall(socket, method, request, timeoutMs))
      .catch((error: unknown) =>
        Promise.reject(new EtcdError('unreachable', 14, endpoint, `${method}: ${messageOf(error)}`, error)),
      )
    if (status !== 0) throw new EtcdError(etcdErrorKind(message, status), status, endpoint, message)
    return body
  }

  const inTurn = connection.sharesConnectionMs ? softLimit(1, connection.sharesConnectionMs) : undefined
  return {
    call: inTurn ? (...request) => inTurn(() => call(...request)) : call,
    text,
    rpc,
    close: () => agent.destroy(),
  }
}

const isRead = (path: string): boolean => /\/(list|range|status|hashkv)$/.test(path)

function parse(text: string, endpoint: string): object {
  const value = parseJson(text)
  if (typeof value === 'object' && value !== null) return value
  throw new EtcdError('other', 2, endpoint, `the response is not JSON: ${text.slice(0, 200)}`)
}

function failure(answer: object, endpoint: string, status: number | undefined): EtcdError {
  const code = 'code' in answer && typeof answer.code === 'number' ? answer.code : 2
  const message = 'message' in answer ? String(answer.message) : `HTTP status ${status}`
  return new EtcdError(etcdErrorKind(message, code), code, endpoint, message)
}
