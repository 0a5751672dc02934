import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http2'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { expect, onTestFinished, test } from 'vitest'
import { imageStatus, pullImage, removeStaticPod } from '../../src/kube/cri.ts'
import { bytesField } from '../../src/kube/etcd/protobuf.ts'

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

test("removing a static pod leaves users' pods of the same name alone", async () => {
  const texts = (...all: string[]) => all.map((text, at) => bytesField(at + 1, Buffer.from(text)))
  const sandbox = (id: string, ...metadata: string[]) =>
    bytesField(1, Buffer.concat([...texts(id), bytesField(2, Buffer.concat(texts(...metadata)))]))
  const listed = Buffer.concat([
    sandbox('static', 'kube-apiserver-a', '4c48', 'kube-system'),
    sandbox('tenant', 'kube-apiserver-a', '4c48', 'tenant'),
    sandbox('deployed', 'kube-apiserver-a', '4c48-8cf5', 'kube-system'),
    sandbox('etcd', 'etcd-a', '913d', 'kube-system'),
  ])
  const calls: string[] = []
  const socket = await runtime(async (path, stream) => {
    if (path.endsWith('/ListPodSandbox')) {
      stream.respond({ ':status': 200, 'grpc-status': 0 })
      return stream.end(Buffer.concat([Buffer.alloc(5), listed]))
    }
    calls.push(`${path.split('/').at(-1)} ${(await buffer(stream)).subarray(7)}`)
    end(stream, 0)
  })

  await removeStaticPod(socket, 'kube-apiserver')

  expect(calls).toEqual(['StopPodSandbox static', 'RemovePodSandbox static'])
})
