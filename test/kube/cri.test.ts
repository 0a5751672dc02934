import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http2'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { imageStatus, pullImage } from '../../src/kube/cri.ts'

/** The soak uses real runtimes. These are responses that they do not give. */
async function runtime(respond: (path: string, stream) => void): Promise<string> {
  const folder = mkdtempSync(join(tmpdir(), 'hf-cri-'))
  const server = createServer().on('stream', (stream, headers) =>
    respond(
      headers[':path'],
      stream.on('error', () => {}),
    ),
  )
  await once(server.listen(join(folder, 'cri.sock')), 'listening')
  onTestFinished(() => {
    server.close()
    rmSync(folder, { recursive: true })
  })
  return join(folder, 'cri.sock')
}

const end = (stream, status: number, message = '') =>
  stream.respond({ ':status': 200, 'grpc-status': status, 'grpc-message': message }, { endStream: true })

test('a runtime without v1 is asked with v1alpha2', async () => {
  const socket = await runtime((path, stream) => end(stream, path.includes('v1alpha2') ? 0 : 12))

  expect(await imageStatus(socket, 'etcd:1')).toBeUndefined()
})

test.each([
  ['an error', (_, stream) => end(stream, 2, 'not%20found 100%'), 'not found 100%'],
  ['no CRI', (_, stream) => end(stream, 12), 'does not serve the CRI'],
  ['a dropped connection', (_, stream) => stream.session.destroy(), 'cri.sock'],
])('%s is never taken for success', async (_, respond, message) => {
  await expect(pullImage(await runtime(respond), 'etcd:1')).rejects.toThrow(message)
})

test('a missing socket is named', async () => {
  await expect(imageStatus('/nonexistent/cri.sock', 'etcd:1')).rejects.toThrow('/nonexistent/cri.sock')
})
