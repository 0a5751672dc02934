import { once } from 'node:events'
import { createReadStream, createWriteStream } from 'node:fs'
import { createServer } from 'node:https'
import { pipeline } from 'node:stream/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { constants, createZstdCompress, createZstdDecompress } from 'node:zlib'
import { ports } from '../../../base/constants.ts'
import { ConnectionError, sendRequest } from '../../../base/system/http.ts'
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
 * Serves the file, once it is ready, until that many masters have requested it or the rest are late. A master that gets
 * an incomplete copy finds out itself, from the snapshot's checksum.
 */
export async function shareSnapshot(
  { address, id, port = ports.metrics }: SharedSnapshot,
  pki: Pki,
  masters: number,
  file: Promise<string>,
  withinMs = connectWithinMs,
): Promise<void> {
  const sent: Promise<unknown>[] = []
  const allConnected = new AbortController()
  const server = createServer({ ...pki, requestCert: true }, (request, response) => {
    if (request.url !== `/${id}`) return void response.writeHead(404).end()
    const send = (path: string): Promise<void> =>
      pipeline(
        createReadStream(path, { highWaterMark: chunkSize }),
        createZstdCompress({ chunkSize, params }),
        response.setTimeout(stalledMs),
      )
    if (sent.push(file.then(send).catch(() => response.destroy())) === masters) allConnected.abort()
  })
  try {
    await once(server.listen(port, address), 'listening')
    await sleep(withinMs, undefined, { signal: allConnected.signal }).catch(() => {})
    await Promise.all(sent)
  } finally {
    // The last bytes may still be on their way.
    server.close()
  }
}

export async function fetchSnapshot(
  { address, id, port = ports.metrics }: SharedSnapshot,
  pki: Pki,
  file: string,
  withinMs = connectWithinMs,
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
  await pipeline(response, createZstdDecompress({ chunkSize }), createWriteStream(file, { mode: 0o600 }))
}
