import { once } from 'node:events'
import { Agent, createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { readLines, readText, sendRequest } from '../../../src/base/system/http.ts'

async function serve(listener: RequestListener) {
  const server = createServer(listener).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const close = () => {
    server.close()
    server.closeAllConnections()
  }
  onTestFinished(close)
  return { url: new URL(`http://127.0.0.1:${(server.address() as AddressInfo).port}`), close }
}

const limit = () => ({ signal: AbortSignal.timeout(5_000) })

test('a refused connection is safe to repeat', async () => {
  const { url, close } = await serve(() => {})
  close()

  await expect(sendRequest(url, limit())).rejects.toMatchObject({ connected: false })
})

test('a request that reached the server is not safe to repeat, even if it first waited for a connection', async () => {
  const { url } = await serve((request, response) => {
    if (request.method === 'GET') response.end()
    else request.socket.destroy()
  })
  const agent = new Agent({ keepAlive: true, maxSockets: 1 })

  const first = sendRequest(url, { ...limit(), agent }).then(readText)
  const queued = sendRequest(url, { ...limit(), agent, method: 'POST', body: 'x' })

  await expect(queued).rejects.toMatchObject({ connected: true })
  await first
})

test('a DELETE carries its body', async () => {
  const { url } = await serve((request, response) => request.pipe(response))

  const response = await sendRequest(url, { ...limit(), method: 'DELETE', body: 'größe' })

  expect(await readText(response)).toBe('größe')
})

test('lines may span chunks, and the last one needs no newline', async () => {
  const { url } = await serve((_request, response) => {
    response.write('one\n\ntw', () => setTimeout(() => response.end('o\nthree'), 10))
  })

  const lines: string[] = []
  for await (const line of readLines(await sendRequest(url, limit()))) lines.push(line)

  expect(lines).toEqual(['one', 'two', 'three'])
})

test('a response above the limit is refused', async () => {
  const { url } = await serve((_request, response) => response.end('x'.repeat(11)))

  await expect(readText(await sendRequest(url, limit()), 10)).rejects.toThrow(/10 bytes/)
})
