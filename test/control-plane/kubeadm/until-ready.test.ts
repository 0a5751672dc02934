import { once } from 'node:events'
import { createServer } from 'node:http'
import { expect, onTestFinished, test, vi } from 'vitest'
import { untilReady } from '../../../src/control-plane/kubeadm/steps/step-context.ts'

test('an apiserver that never starts is named, instead of the tunnel to it', async () => {
  vi.useFakeTimers({ toFake: ['performance'] })
  onTestFinished(() => vi.useRealTimers())
  const tunnel = createServer().on('connect', (_, socket) => {
    vi.advanceTimersByTime(5 * 60_000)
    socket.end('HTTP/1.1 502 Connection refused\r\n\r\n')
  })
  await once(tunnel.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void tunnel.close())
  const connection = { server: 'https://127.0.0.1:6443', proxy: `http://127.0.0.1:${tunnel.address().port}` }

  await expect(untilReady({ apiserverOn: async () => connection }, { name: 'a' })).rejects.toMatchObject({
    code: 'kube-api',
    message: 'The apiserver on a is not ready: it accepts no connections',
    remedy: expect.stringContaining('host diagnose'),
  })
})
