import { once } from 'node:events'
import { createServer } from 'node:http'
import { expect, onTestFinished, test, vi } from 'vitest'
import { untilReady } from '../../../src/control-plane/kubeadm/steps/step-context.ts'

test.each([
  ['502 127.0.0.1:6443: Connection refused', /^The apiserver on a is not ready: it accepts no connections$/],
  ['502 the host is unreachable', /^The apiserver on a is not ready: .*the host is unreachable$/],
])('an apiserver that never responds is named: %s', async (status, message) => {
  vi.useFakeTimers({ toFake: ['performance'] })
  onTestFinished(() => vi.useRealTimers())
  const tunnel = createServer().on('connect', (_, socket) => {
    vi.advanceTimersByTime(5 * 60_000)
    socket.end(`HTTP/1.1 ${status}\r\n\r\n`)
  })
  await once(tunnel.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void tunnel.close())
  const connection = { server: 'https://127.0.0.1:6443', proxy: `http://127.0.0.1:${tunnel.address().port}` }

  await expect(untilReady({ apiserverOn: async () => connection }, { name: 'a' })).rejects.toMatchObject({
    code: 'kube-api',
    message: expect.stringMatching(message),
    remedy: expect.stringContaining('host diagnose'),
  })
})
