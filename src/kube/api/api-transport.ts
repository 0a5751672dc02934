import type { IncomingMessage } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { HoldfastError, messageOf } from '../../base/errors.ts'
import { ConnectionError, consume, readLines, readText, sendRequest } from '../../base/system/http.ts'
import { type KubeCredentials, rotatingAgent } from './credentials.ts'

export interface KubeConnection extends KubeCredentials {
  /** `https://10.1.0.2:6443`. Behind a proxy such as Rancher's, it has a path. */
  server: string
  /** Timeout for the whole request. Default 10,000. */
  timeoutMs?: number
  /** Timeout for writes, which may wait for webhooks. Default: `timeoutMs`. */
  writeTimeoutMs?: number
  /** The name in the server's certificate, if it is not the host in `server`. */
  serverName?: string
  /** URL of an HTTPS proxy. */
  proxy?: string
  /** Sent with every request. */
  headers?: Record<string, string | string[]>
}

interface Exchange {
  method: string
  path: string
  body?: string
  contentType?: string
  accept?: string
  headers?: Record<string, string>
  timeoutMs?: number
  idleTimeoutMs?: number
  signal?: AbortSignal
}

export interface Transport {
  /** @throws KubeApiError */
  text(exchange: Exchange): Promise<string>
  /**
   * Calls `onLine` for each line until the server ends the response or `signal` is aborted.
   * @throws KubeApiError
   */
  lines(exchange: Exchange, onLine: (line: string) => Promise<void> | void): Promise<void>
  /** Like `lines`, but for each chunk as it arrives. */
  pieces(exchange: Exchange, onPiece: (text: string) => void): Promise<void>
  /** Passes a successful response, or the 101 of an upgrade, to `use`, which has to read it. @throws KubeApiError */
  respond<T>(exchange: Exchange, use: (response: IncomingMessage) => Promise<T>): Promise<T>
  close(): void
}

/** An apiserver returns 429 when overloaded, and for the first list of a kind while its cache initializes. */
const throttled = { attempts: 6, pauseMs: 1_000 }

/** HTTPS with client certificates. Connections are reused, and every request has a timeout. */
export function openTransport(connection: KubeConnection): Transport {
  const agents = rotatingAgent(connection, connection.proxy)
  const defaultTimeoutMs = connection.timeoutMs ?? 10_000
  const prefix = URL.parse(connection.server)?.pathname.replace(/\/+$/, '') ?? ''

  const open = (exchange: Exchange, signal: AbortSignal) =>
    sendRequest(new URL(prefix + exchange.path, connection.server), {
      agent: agents.current(),
      method: exchange.method,
      headers: {
        accept: exchange.accept ?? 'application/json',
        'user-agent': 'holdfast',
        ...connection.headers,
        ...exchange.headers,
        ...(connection.token ? { authorization: `Bearer ${connection.token}` } : {}),
        ...(exchange.body === undefined
          ? {}
          : { 'content-type': exchange.contentType ?? 'application/json' }),
      },
      ...(connection.serverName ? { servername: connection.serverName } : {}),
      body: exchange.body,
      ...(exchange.idleTimeoutMs ? { idleTimeoutMs: exchange.idleTimeoutMs } : {}),
      signal,
    })

  const send = async <T>(exchange: Exchange, use: (response: IncomingMessage) => Promise<T>): Promise<T> => {
    const isRead = exchange.method === 'GET'
    const timeoutMs =
      exchange.timeoutMs ?? (isRead ? undefined : connection.writeTimeoutMs) ?? defaultTimeoutMs
    // `AbortSignal.timeout` would keep its timer after the response, which adds up in a burst of requests.
    const timeout = new AbortController()
    const timer = setTimeout(() => timeout.abort(), timeoutMs).unref()
    const limit = timeout.signal
    const signal = exchange.signal ? AbortSignal.any([limit, exchange.signal]) : limit
    const where = `${exchange.method} ${connection.server}${exchange.path.split('?')[0]}`
    const lastPause = performance.now() + timeoutMs - 2 * throttled.pauseMs
    for (let attempt = 1; ; attempt += 1) {
      try {
        const result = await use(await open(exchange, signal))
        clearTimeout(timer)
        return result
      } catch (error) {
        if (error instanceof KubeApiError) {
          const hasTime = attempt < throttled.attempts && performance.now() < lastPause
          if (!(error.status === 429 && isRead && hasTime)) throw error
          await sleep(throttled.pauseMs, undefined, { signal }).catch(() => {})
          continue
        }
        if (exchange.signal?.aborted) throw new KubeApiError(0, 'Aborted', `${where}: aborted`, error)
        const broken = error instanceof ConnectionError ? error : undefined
        const reason = broken?.connected === false ? 'Unreachable' : 'Timeout'
        if (limit.aborted) {
          throw new KubeApiError(0, reason, `${where}: no response within ${timeoutMs} ms`, error)
        }
        // The server may have closed a reused connection in the meantime. Reads are safe to retry.
        if (broken?.reused && isRead && attempt <= 3) continue
        throw new KubeApiError(0, reason, `${where}: ${messageOf(error)}`, error)
      }
    }
  }

  const refuse = async (response: IncomingMessage, exchange: Exchange): Promise<void> => {
    const status = response.statusCode ?? 0
    if (status === 101 || (status >= 200 && status < 300)) return
    const where = `${exchange.method} ${exchange.path.split('?')[0]}`
    throw kubeApiError(status, await readText(response), where)
  }

  const respond: Transport['respond'] = (exchange, use) =>
    send(exchange, async (response) => {
      await refuse(response, exchange)
      return use(response)
    })

  const stream = async (
    exchange: Exchange,
    read: (response: IncomingMessage) => AsyncIterable<string>,
    onText: (text: string) => Promise<void> | void,
  ): Promise<void> => {
    const failed = await respond(exchange, (response) => consume(read(response), onText))
    if (failed) throw failed.error
  }

  return {
    respond,
    text: (exchange) => respond(exchange, readText),
    lines: (exchange, onLine) => stream(exchange, readLines, onLine),
    pieces: (exchange, onPiece) => stream(exchange, (response) => response.setEncoding('utf8'), onPiece),
    close: agents.close,
  }
}

/** An error response from the API server, or the reason why there is no response. */
export class KubeApiError extends HoldfastError {
  /** HTTP status; 0 if there was no response. */
  readonly status: number
  /**
   * Kubernetes' reason (`NotFound`, `AlreadyExists`, `Conflict`, `Forbidden`, `Expired`…), `Unreachable` if the
   * request was not sent, or `Timeout` if its outcome is unknown.
   */
  readonly reason: string

  constructor(status: number, reason: string, message: string, cause?: unknown) {
    super('kube-api', message, { cause })
    this.name = 'KubeApiError'
    this.status = status
    this.reason = reason
  }
}

export const isKubeReason = (error: unknown, ...reasons: string[]): boolean =>
  error instanceof KubeApiError && reasons.includes(error.reason)

/** Validation, authorization or admission rejected it, so the same request would fail again. */
export const isRefusal = (error: unknown): boolean =>
  error instanceof KubeApiError && [400, 403, 422].includes(error.status)

/** A `catch` handler that rethrows all other errors. */
export const ignoreKubeReason =
  (...reasons: string[]) =>
  (error: unknown): void => {
    if (!isKubeReason(error, ...reasons)) throw error
  }

/** From a Status object or any other response. */
export function kubeApiError(status: number, text: string, where: string): KubeApiError {
  let reason = status === 404 ? 'NotFound' : `Http${status}`
  // A health check response also lists the checks that passed.
  const failed = text.match(/(?<=^\[-\])\S+/gm)
  let message = (failed ? `not ready: ${failed.join(', ')}` : text).slice(0, 500)
  try {
    const body: unknown = JSON.parse(text)
    if (typeof body === 'object' && body !== null) {
      if ('reason' in body && typeof body.reason === 'string' && body.reason !== '') reason = body.reason
      if ('message' in body && typeof body.message === 'string') message = body.message
    }
  } catch {
    // A load balancer's response is not a Status.
  }
  return new KubeApiError(status, reason, `${where}: ${message || reason} (${status})`)
}
