import { once } from 'node:events'
import { type IncomingMessage, request } from 'node:http'
import type { Socket } from 'node:net'
import { expect, test } from 'vitest'
import { connectProxy } from '../../../src/base/exec/connect-proxy.ts'

async function connected(proxy: string, path: string): Promise<[IncomingMessage, Socket]> {
  const asked = request(proxy, { method: 'CONNECT', path }).end()
  return (await once(asked, 'connect')) as [IncomingMessage, Socket]
}

test('leads through the program for an address, and nowhere else', async () => {
  const proxy = await connectProxy(async (host, port) =>
    host === '10.0.0.1' && port === 6443 ? ['sh', '-c', 'read line; echo "heard $line"'] : undefined,
  )

  const [open, socket] = await connected(proxy, '10.0.0.1:6443')
  socket.write('hello\n')
  const [answer] = await once(socket, 'data')
  const [closed] = await connected(proxy, '10.0.0.1:22')

  expect([open.statusCode, String(answer), closed.statusCode]).toEqual([200, 'heard hello\n', 403])
})
