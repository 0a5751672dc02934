import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import type { ServerResponse } from 'node:http'
import { createServer } from 'node:https'
import { setTimeout as sleep } from 'node:timers/promises'
import { constants, createZstdCompress, createZstdDecompress } from 'node:zlib'
import { ports } from '../../../base/constants.ts'
import { partsOf } from '../../../base/exec/local.ts'
import { ConnectionError, sendRequest } from '../../../base/system/http.ts'
import { through } from '../../../base/through.ts'
import { unlessStalled, within } from '../../../base/time-limit.ts'
import { retry } from '../../../base/until.ts'
import { maxTaskMs } from '../../tasks/protocol.ts'

/*
 * A recovery sends its snapshot from master to master, because the operator's link may be slow. It uses the metrics
 * port: masters can reach each other there, and the agent that normally listens on it is paused.
 */

/** An etcd member's credentials, in PEM. Any certificate from this CA already grants access to etcd. */
type Pki = Record<'ca' | 'cert' | 'key', string>

export interface SharedSnapshot {
  /** Of the master that has it. */
  address: string
  /** Random, so that a master never gets the snapshot of another attempt. */
  id: string
  port?: number
}

/** The tasks start at the same time on all masters. */
const connectWithinMs = 10_000
const stalledMs = 60_000
/** TLS costs Node more than the fastest compression. */
const params = { [constants.ZSTD_c_compressionLevel]: 1 }
const chunkSize = 2 ** 20

/**
 * Sends the file once it is ready, and that many masters have requested it or the rest are late. A master that gets
 * an incomplete copy finds out itself, from the snapshot's checksum.
 */
export async function shareSnapshot(
  { address, id, port = ports.metrics }: SharedSnapshot,
  pki: Pki,
  masters: number,
  file: Promise<string>,
  withinMs = connectWithinMs,
): Promise<void> {
  const receivers: ServerResponse[] = []
  const hasBegun = new AbortController()
  const server = createServer({ ...pki, requestCert: true }, (request, response) => {
    if (request.url !== `/${id}` || hasBegun.signal.aborted) return void response.writeHead(404).end()
    if (receivers.push(response) === masters) hasBegun.abort()
  })
  try {
    await once(server.listen(port, address), 'listening')
    await Promise.allSettled([file, sleep(withinMs, undefined, { signal: hasBegun.signal })])
    hasBegun.abort()
    await sendToAll(receivers, file)
  } finally {
    // The last bytes may still be on their way.
    server.close()
  }
}

/** Compresses it once, so the slowest receiver sets the pace. One that stalls or fails is dropped. */
async function sendToAll(receivers: readonly ServerResponse[], file: Promise<string>): Promise<void> {
  const send = (response: ServerResponse, part: Buffer): Promise<unknown> =>
    within(stalledMs, new Promise((resolve) => response.write(part, resolve))).catch(() => response.destroy())
  try {
    for await (const part of through(createZstdCompress({ chunkSize, params }), partsOf(await file)))
      await Promise.all(receivers.map((response) => response.destroyed || send(response, part)))
    for (const response of receivers) response.end()
  } catch {
    for (const response of receivers) response.destroy()
  }
}

export async function fetchSnapshot(
  { address, id, port = ports.metrics }: SharedSnapshot,
  pki: Pki,
  file: string,
  withinMs = connectWithinMs,
  // The source also waits for the other receivers.
  silenceMs = 5 * stalledMs,
): Promise<void> {
  const options = { ...pki, agent: false, connectTimeoutMs: 5_000, signal: AbortSignal.timeout(maxTaskMs) }
  const response = await retry(
    () => sendRequest(new URL(`https://${address}:${port}/${id}`), options),
    { timeoutMs: withinMs, everyMs: 100 },
    (error) => error instanceof ConnectionError && error.connected,
  )
  if (response.statusCode !== 200) {
    response.destroy()
    throw new Error(`${address} is not sharing this snapshot (status ${response.statusCode})`)
  }
  // A failure on this side must not wait for more data from a source that has stalled.
  const decoder = createZstdDecompress({ chunkSize }).once('close', () => response.destroy())
  const parts = through(decoder, unlessStalled(silenceMs, response))
  await writeFile(file, parts, { mode: 0o600 }).finally(() => response.destroy())
}
