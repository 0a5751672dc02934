import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http2'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { expect, onTestFinished, test } from 'vitest'
import { imageStatus, pullImage, removeExited } from '../../src/kube/cri.ts'
import { bytesField, numberField } from '../../src/kube/etcd/protobuf.ts'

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

const texts = (...all: string[]) => all.map((text, at) => bytesField(at + 1, Buffer.from(text)))
const item = (...fields: Buffer[]) => bytesField(1, Buffer.concat(fields))
const sandbox = (id: string, uid: string, namespace: string) =>
  item(...texts(id), bytesField(2, Buffer.concat(texts(id, uid, namespace))))
const container = (id: string, pod: string, name: string, state: number) =>
  item(...texts(id, pod), bytesField(3, Buffer.concat(texts(name))), numberField(6, state))
const [created, running, exited] = [0, 1, 2]

test.each([
  ['has exited', exited, ['RemoveContainer old', 'RemoveContainer new', 'StopPodSandbox static']],
  ['is being started', created, []],
  ['runs', running, []],
])('exited containers of a static pod whose last one %s', async (_, state, expected) => {
  const lists = {
    ListPodSandbox: [
      sandbox('static', '4c48', 'kube-system'),
      sandbox('kube-apiserver-proxy', '913d', 'kube-system'),
      sandbox('tenant', '4c49', 'tenant'),
      sandbox('deployed', '4c48-8cf5', 'kube-system'),
    ],
    ListContainers: [
      container('old', 'static', 'kube-apiserver', exited),
      container('new', 'static', 'kube-apiserver', state),
      container('proxy', 'kube-apiserver-proxy', 'haproxy', exited),
      ...['tenant', 'deployed'].map((pod) => container(pod, pod, 'kube-apiserver', exited)),
    ],
  }
  const calls: string[] = []
  const socket = await runtime(async (path, stream) => {
    const method = path.split('/').at(-1) ?? ''
    if (!lists[method]) calls.push(`${method} ${(await buffer(stream)).subarray(7)}`)
    stream.respond({ ':status': 200, 'grpc-status': 0 })
    stream.end(Buffer.concat([Buffer.alloc(5), ...(lists[method] ?? [])]))
  })

  expect(await removeExited(socket, 'kube-apiserver')).toBe(expected.length > 0)
  expect(calls).toEqual(expected)
})
