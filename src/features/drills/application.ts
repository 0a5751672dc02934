import { randomBytes } from 'node:crypto'
import { messageOf } from '../../base/errors.ts'
import { readText, sendRequest } from '../../base/system/http.ts'
import { retry } from '../../base/until.ts'
import type { HttpResponse } from './api-client.ts'
import { runSchedule, type Writer } from './load-generator.ts'
import type { MasterReadBack } from './readback.ts'
import { type Verdict, verdict } from './verdict.ts'

/** Results for an application that speaks the protocol of assets/guestbook.yaml. Its clients never use the API. */

export interface ApplicationReport {
  url: string
  /** In `lost` and `unread`, the `master` field holds the URL. */
  verdict: Verdict
}

/** Kept low: each request starts a process, which competes for CPU with the healing cluster. */
const defaultRatePerSecond = 5
const minRatePerSecond = 2
const writeTimeoutMs = 1000
const readTimeoutMs = 5000
const maxBodyBytes = 16 * 1024 * 1024

/** One request on a new connection, so that the load balancer chooses a replica each time. */
export async function requestApplication(
  url: string,
  method: 'GET' | 'POST',
  query = '',
  timeoutMs = writeTimeoutMs,
): Promise<HttpResponse> {
  const signal = AbortSignal.timeout(timeoutMs)
  try {
    const response = await sendRequest(new URL(`/?${query}`, url), { method, agent: false, signal })
    return { status: response.statusCode ?? 0, body: await readText(response, maxBodyBytes) }
  } catch (error) {
    throw new Error(signal.aborted ? `no response within ${timeoutMs} ms` : messageOf(error), {
      cause: error,
    })
  }
}

/**
 * Adds entries at a fixed rate, without retries. Entry names are unique across runs.
 * @param slowdown 2 for half the usual rate
 */
export const startClients = (url: string, slowdown = 1): Writer =>
  runSchedule((name) => requestApplication(url, 'POST', name), {
    ratePerSecond: Math.max(minRatePerSecond, defaultRatePerSecond / slowdown),
    prefix: randomBytes(4).toString('hex'),
  })

/** Stops the clients, reads every entry back, and compares. */
export async function evaluateApplication(
  url: string,
  clients: Writer,
  faultMs: number,
  timeoutMs = 30_000,
): Promise<ApplicationReport> {
  const { records, endedMs } = await clients.stop()
  return {
    url,
    verdict: verdict({ records, endedMs, faultMs, readBack: [await readEntries(url, timeoutMs)] }),
  }
}

export async function entriesAt(url: string): Promise<string[]> {
  const { status, body } = await requestApplication(url, 'GET', 'all', readTimeoutMs)
  if (status !== 200) throw new Error(`status ${status}`)
  return body.split('\n').filter(Boolean)
}

async function readEntries(url: string, timeoutMs: number): Promise<MasterReadBack> {
  const read = async (): Promise<MasterReadBack> => ({ master: url, names: new Set(await entriesAt(url)) })
  return retry(read, { timeoutMs, everyMs: 500 }).catch((error: unknown) => ({
    master: url,
    error: messageOf(error),
  }))
}

/** Describes each kind of permanent damage to the application. Failed requests do not count. Pure. */
export function harmTo({ lost, unread, recovered }: Verdict): string[] {
  return [
    ...(lost.length > 0 ? [`the application lost ${lost.length} acknowledged entries`] : []),
    ...unread.map(({ error }) => `the application's entries could not be read back: ${error}`),
    ...(recovered ? [] : ['the application stored nothing after the fault']),
  ]
}
