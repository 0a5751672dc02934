import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { expect, onTestFinished, test } from 'vitest'
import { relaySocket } from '../../../src/clouds/local/machine/proxy.ts'
import { readOutside, recordOutside, relayToProxy } from '../../../src/clouds/local/outside.ts'
import { scratch } from '../../assets/scratch.ts'

test('a command without proxy variables keeps the proxy, and an empty one removes it', async () => {
  const home = { dir: await scratch() }
  await recordOutside(home, { https_proxy: 'proxy.test:3128', NO_PROXY: '.test' })

  await recordOutside(home, {})
  const kept = await readOutside(home)
  await recordOutside(home, { HTTPS_PROXY: '' })

  expect([kept.proxy?.href, kept.noProxy]).toEqual(['http://proxy.test:3128/', '.test'])
  expect((await readOutside(home)).proxy).toBeUndefined()
})

test('a machine reaches a proxy on the host’s loopback, and is hung up on while there is none', async () => {
  const home = { dir: await scratch() }
  const proxy = createServer((socket) => socket.pipe(socket)).listen(0, '127.0.0.1')
  await once(proxy, 'listening')
  const relay = await relayToProxy(home, home.dir)
  onTestFinished(() => relay.close())
  const say = (words: string): Promise<string> =>
    text(connect(join(home.dir, relaySocket)).end(words)).catch(() => '')

  const unrecorded = await say('first')
  await recordOutside(home, { HTTPS_PROXY: `127.0.0.1:${(proxy.address() as AddressInfo).port}` })
  const relayed = await say('second')
  await new Promise((resolve) => proxy.close(resolve))

  expect([unrecorded, relayed, await say('third')]).toEqual(['', 'second', ''])
})
