import { randomBytes } from 'node:crypto'
import { HoldfastError, messageOf } from '../../base/errors.ts'
import { untilClear } from '../../base/until.ts'
import {
  type ApiClient,
  apiClient,
  apiTarget,
  type HttpResponse,
  type KubeconfigSource,
} from './api-client.ts'
import { nowMs } from './clock.ts'

export interface LoadOptions {
  kubeconfig: KubeconfigSource
  context?: string
  /** Default 20. */
  ratePerSecond?: number
  /** Timeout for one request, including the connection; default 1,000. */
  timeoutMs?: number
  /** It stops after this many requests; default 12,000 (ten minutes). */
  maxRequests?: number
  /** An existing namespace. By default, a new one is created. */
  namespace?: string
}

/** One create request, never retried. Times are in milliseconds from `nowMs`. */
export interface WriteRecord {
  name: string
  scheduledMs: number
  startedMs: number
  endedMs: number
  /** HTTP status; 201 means acknowledged. */
  status?: number
  error?: string
}

export interface LoadResult {
  startedMs: number
  endedMs: number
  /** In order of completion. */
  records: WriteRecord[]
}

/** Live counters. `records` is the growing list itself: read it, but do not keep it. */
export interface LoadSnapshot {
  sent: number
  acknowledged: number
  failed: number
  inFlight: number
  /** Number of successful writes in a row up to now. */
  inARow: number
  /** Includes the current gap. */
  longestGapMs: number
  records: readonly WriteRecord[]
}

export interface Writer {
  snapshot(): LoadSnapshot
  /** Stops sending requests and waits for those in flight. Can be called more than once. */
  stop(): Promise<LoadResult>
}

export interface LoadGenerator extends Writer {
  readonly namespace: string
  stop(): Promise<LoadResult & { namespace: string }>
}

export const drillNamespacePrefix = 'holdfast-drill-'
export const newNamespace = (): string => `${drillNamespacePrefix}${randomBytes(4).toString('hex')}`
export const acknowledged = (record: WriteRecord): boolean => record.status === 201

const setupTimeoutMs = 15_000

/**
 * An independent client of the cluster. It creates small ConfigMaps in its own namespace at a fixed rate, through the
 * kubeconfig's server. Each request is sent on schedule, whatever happened to earlier ones, on a new connection with
 * a full handshake, and is never retried.
 *
 * @throws HoldfastError `workload-no-namespace` if the API does not accept the namespace
 */
export async function startLoadGenerator(options: LoadOptions): Promise<LoadGenerator> {
  const client = apiClient(await apiTarget(options.kubeconfig, options.context))
  const { namespace = newNamespace() } = options
  if (options.namespace === undefined) await createNamespace(client, namespace)
  const create = (name: string): Promise<HttpResponse> =>
    createConfigMap(client, namespace, name, options.timeoutMs ?? 1000)
  const { snapshot, stop } = runSchedule(create, { ...options, prefix: 'w' })
  return { namespace, snapshot, stop: async () => ({ ...(await stop()), namespace }) }
}

export function createConfigMap(
  client: ApiClient,
  namespace: string,
  name: string,
  timeoutMs: number,
): Promise<HttpResponse> {
  const body = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name }, data: { written: String(nowMs()) } }
  return client.call({ method: 'POST', path: `/api/v1/namespaces/${namespace}/configmaps`, body, timeoutMs })
}

/** Calls `send` at a fixed rate with the names PREFIX-000000, PREFIX-000001 and so on, and records the responses. */
export function runSchedule(
  send: (name: string) => Promise<HttpResponse>,
  options: Pick<LoadOptions, 'ratePerSecond' | 'maxRequests'> & { prefix: string },
): Writer {
  const intervalMs = 1000 / (options.ratePerSecond ?? 20)
  const maxRequests = options.maxRequests ?? 12_000
  const startedMs = nowMs()
  const records: WriteRecord[] = []
  const underWay = new Set<Promise<void>>()
  let sent = 0
  let acknowledgedCount = 0
  let inARow = 0
  let longestGapMs = 0
  let lastSuccessMs = startedMs
  let timer: NodeJS.Timeout | undefined
  let result: Promise<LoadResult> | undefined

  const note = (record: WriteRecord): void => {
    records.push(record)
    if (!acknowledged(record)) {
      inARow = 0
      return
    }
    acknowledgedCount += 1
    inARow += 1
    longestGapMs = Math.max(longestGapMs, record.endedMs - lastSuccessMs)
    lastSuccessMs = record.endedMs
  }

  const create = async (name: string, scheduledMs: number): Promise<void> => {
    const base = { name, scheduledMs, startedMs: nowMs() }
    try {
      const answer = await send(name)
      const error =
        answer.status === 201 ? undefined : `status ${answer.status}: ${answer.body.slice(0, 200)}`
      note({ ...base, endedMs: nowMs(), status: answer.status, ...(error ? { error } : {}) })
    } catch (error) {
      note({ ...base, endedMs: nowMs(), error: messageOf(error) })
    }
  }

  const tick = (): void => {
    // A late timer sends everything that is due, so a busy client never lowers the rate.
    for (;;) {
      if (sent >= maxRequests) return
      const scheduledMs = startedMs + sent * intervalMs
      const waitMs = scheduledMs - nowMs()
      if (waitMs > 0) {
        timer = setTimeout(tick, waitMs)
        return
      }
      const write = create(`${options.prefix}-${String(sent).padStart(6, '0')}`, scheduledMs)
      sent += 1
      underWay.add(write)
      void write.finally(() => underWay.delete(write))
    }
  }
  tick()

  const end = async (): Promise<LoadResult> => {
    const endedMs = nowMs()
    clearTimeout(timer)
    await Promise.all(underWay)
    return { startedMs, endedMs, records }
  }
  return {
    snapshot: () => ({
      sent,
      acknowledged: acknowledgedCount,
      failed: records.length - acknowledgedCount,
      inFlight: underWay.size,
      inARow,
      longestGapMs: result ? longestGapMs : Math.max(longestGapMs, nowMs() - lastSuccessMs),
      records,
    }),
    stop: () => {
      result ??= end()
      return result
    },
  }
}

/** @throws HoldfastError `workload-no-namespace` */
export async function createNamespace(client: ApiClient, name: string): Promise<void> {
  const body = { apiVersion: 'v1', kind: 'Namespace', metadata: { name } }
  const obstacle = async (): Promise<string | undefined> => {
    const answer = await client.call({ method: 'POST', path: '/api/v1/namespaces', body, timeoutMs: 3000 })
    // An earlier attempt that timed out may have created it. The name is random, so it must be ours.
    return [201, 409].includes(answer.status)
      ? undefined
      : `status ${answer.status}: ${answer.body.slice(0, 200)}`
  }
  const reason = await untilClear(() => obstacle().catch(messageOf), {
    timeoutMs: setupTimeoutMs,
    everyMs: 250,
  })
  if (reason === undefined) return
  throw new HoldfastError(
    'workload-no-namespace',
    `The drill's namespace ${name} could not be created: ${reason}`,
    {
      remedy: 'Check the cluster with `holdfast validate cluster NAME` first.',
    },
  )
}
