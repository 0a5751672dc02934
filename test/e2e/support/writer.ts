import { setTimeout as sleep } from 'node:timers/promises'
import { call, ensure, get, type KubeList, remove, type Target } from './client.ts'

/** Requests that were sent close together and failed for the same reason. */
export interface FailedRun {
  fromMs: number
  toMs: number
  count: number
  reason: string
  /** The longest time that one of them took to fail. */
  waitedMs?: number
}

export interface Writes {
  sent: number
  acknowledged: number
  failed: number
  /** When those were sent that were acknowledged after more than a second. */
  slowAtMs: number[]
  /** When requests failed and why, with one line for each run of them. */
  failures: string[]
  /** The same runs as data. */
  runs: FailedRun[]
  /** The longest time between two acknowledgements. */
  longestGapMs: number
  /** Times of more than a second without one, in milliseconds since the epoch. */
  pauses: { fromMs: number; toMs: number }[]
  /** Acknowledged, but no longer there. */
  lost: string[]
}

export interface Writer {
  acknowledged(): number
  /** Stops, reads everything back and removes it. */
  stop(): Promise<Writes>
  stop(options: { keep: true }): Promise<Kept>
}

/** Finished writes that must still exist. */
export interface Kept {
  /** Acknowledged, but not there now. @throws Error while the API does not answer. */
  missing(): Promise<string[]>
  /** Reads everything back and removes it. */
  stop(): Promise<Writes>
}

interface Failure {
  sentMs: number
  failedMs: number
  reason: string
}

function runsOf(failures: readonly Failure[]): FailedRun[] {
  const runs: FailedRun[] = []
  for (const { sentMs, failedMs, reason } of failures.toSorted((one, other) => one.sentMs - other.sentMs)) {
    const last = runs.at(-1)
    const waitedMs = failedMs - sentMs
    if (last?.reason === reason && sentMs - last.toMs < 1_000)
      Object.assign(last, {
        toMs: sentMs,
        count: last.count + 1,
        waitedMs: Math.max(waitedMs, last.waitedMs),
      })
    else runs.push({ fromMs: sentMs, toMs: sentMs, count: 1, reason, waitedMs })
  }
  return runs
}

export const timeOf = (ms: number): string => new Date(ms).toISOString().slice(11, 21)

export const describeRun = ({ fromMs, toMs, count, reason, waitedMs }: FailedRun): string =>
  `${timeOf(fromMs)} to ${timeOf(toMs)}: ${count} × ${reason}, after up to ${waitedMs} ms`

let count = 0

/**
 * Writes ten ConfigMaps a second, each on a connection of its own with a time limit; a 201 counts as acknowledged. What was
 * acknowledged must be there at the end.
 * @param retriesOnce repeats a failed request after a second, as client-go does with those that it retries
 */
export async function startWriter(
  target: Target,
  timeoutMs = 1_000,
  { retriesOnce = false } = {},
): Promise<Writer> {
  const namespace = `writes-${process.pid}-${Date.now()}-${count++}`
  const path = `/api/v1/namespaces/${namespace}/configmaps`
  await ensure(target, '/api/v1/namespaces', {
    apiVersion: 'v1',
    kind: 'Namespace',
    metadata: { name: namespace },
  })
  const acknowledged = new Set<string>()
  const underWay = new Set<Promise<void>>()
  const failures: Failure[] = []
  let sent = 0
  const slowAtMs: number[] = []
  let last = performance.now()
  let longestGapMs = 0
  let stopped = false

  const pauses: Writes['pauses'] = []

  function endGap(): void {
    const gapMs = performance.now() - last
    if (gapMs > 1_000) pauses.push({ fromMs: Math.round(Date.now() - gapMs), toMs: Date.now() })
    longestGapMs = Math.max(longestGapMs, gapMs)
    last = performance.now()
  }

  const write = async (name: string): Promise<void> => {
    const body = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name }, data: { name } }
    const sentMs = Date.now()
    const send = (...accepted: number[]) =>
      call(target, 'POST', path, body, timeoutMs).then(
        (answer) =>
          accepted.includes(answer.status) ? undefined : `${answer.status} ${answer.body.slice(0, 200)}`,
        (error: Error) => (error.name === 'AbortError' ? `no answer within ${timeoutMs} ms` : error.message),
      )
    const first = await send(201)
    // The first attempt may have created it.
    const reason = first !== undefined && retriesOnce ? await sleep(1_000).then(() => send(201, 409)) : first
    if (reason !== undefined) return void failures.push({ sentMs, failedMs: Date.now(), reason })
    acknowledged.add(name)
    if (Date.now() - sentMs > 1_000) slowAtMs.push(sentMs)
    endGap()
  }
  const loop = (async () => {
    while (!stopped) {
      const one = write(`w-${sent++}`)
      underWay.add(one)
      void one.finally(() => underWay.delete(one))
      await sleep(100)
    }
    await Promise.all(underWay)
  })()

  async function missing(): Promise<string[]> {
    const found = await get<KubeList<{ metadata: { name: string } }>>(target, path)
    const names = new Set(found.items.map(({ metadata }) => metadata.name))
    return [...acknowledged].filter((name) => !names.has(name))
  }

  async function end(): Promise<Writes> {
    const lost = await missing()
    await remove(target, `/api/v1/namespaces/${namespace}`)
    const failed = sent - acknowledged.size
    const runs = runsOf(failures)
    return {
      sent,
      acknowledged: acknowledged.size,
      failed,
      slowAtMs,
      failures: runs.map(describeRun),
      runs,
      longestGapMs: Math.round(longestGapMs),
      pauses,
      lost,
    }
  }

  async function stop(): Promise<Writes>
  async function stop(options: { keep: true }): Promise<Kept>
  async function stop(options?: { keep: true }): Promise<Writes | Kept> {
    if (!stopped) {
      stopped = true
      await loop
      endGap()
    }
    return options?.keep ? { missing, stop: end } : end()
  }

  return { acknowledged: () => acknowledged.size, stop }
}
