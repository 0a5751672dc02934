import { once } from 'node:events'
import { connect, type IncomingHttpHeaders } from 'node:http2'
import { createConnection } from 'node:net'
import { unescape as unescaped } from 'node:querystring'
import { bytesField, type Message, parseMessage } from './etcd/protobuf.ts'

/** The image service of a container runtime, over gRPC. Source: k8s.io/cri-api, pkg/apis/runtime/v1/api.proto. */

const unimplemented = '12'
/** A gRPC message begins with a compression flag and its length. */
const prefixBytes = 5

/** @returns undefined if the runtime lacks the method */
async function call(
  socket: string,
  method: string,
  request: Buffer,
  timeoutMs: number,
): Promise<Message | undefined> {
  const session = connect('http://localhost', { createConnection: () => createConnection(socket) })
  // The stream reports the same error.
  session.on('error', () => {})
  try {
    const stream = session.request({
      ':method': 'POST',
      ':path': method,
      'content-type': 'application/grpc',
      te: 'trailers',
    })
    const [headers, chunks]: [IncomingHttpHeaders, Buffer[]] = [{}, []]
    for (const event of ['response', 'trailers']) stream.on(event, (more) => Object.assign(headers, more))
    stream.on('data', (chunk: Buffer) => chunks.push(chunk))
    const prefix = Buffer.alloc(prefixBytes)
    prefix.writeUInt32BE(request.length, 1)
    stream.end(Buffer.concat([prefix, request]))
    await once(stream, 'close', { signal: AbortSignal.timeout(timeoutMs) }).catch((error: Error) => {
      throw new Error(
        `${socket} ${error.name === 'AbortError' ? 'did not respond in time' : `failed: ${error.message}`}`,
      )
    })
    const { 'grpc-status': status, 'grpc-message': text = `${socket} closed the connection` } = headers
    if (status === unimplemented) return undefined
    if (status !== '0') throw new Error(unescaped(String(text)))
    return parseMessage(Buffer.concat(chunks).subarray(prefixBytes))
  } finally {
    session.destroy()
  }
}

/** containerd before 1.6 has only v1alpha2, with the same messages. */
async function callImages(
  socket: string,
  method: string,
  image: string,
  timeoutMs: number,
): Promise<Message> {
  const request = bytesField(1, bytesField(1, Buffer.from(image)))
  for (const version of ['v1', 'v1alpha2']) {
    const response = await call(socket, `/runtime.${version}.ImageService/${method}`, request, timeoutMs)
    if (response) return response
  }
  throw new Error(`${socket} does not serve the CRI`)
}

/** Undefined if the runtime does not have the image. The kubelet never deletes one that is pinned. */
export async function imageStatus(
  socket: string,
  image: string,
): Promise<{ names: string[]; isPinned: boolean } | undefined> {
  const [found] = (await callImages(socket, 'ImageStatus', image, 20_000)).messages(1)
  // The last tag and the last digest.
  const names = [2, 3].flatMap((field) => found?.bytes(field).toString() || [])
  return found && { names, isPinned: found.number(8) === 1 }
}

/** Uses the runtime's own mirrors and credentials. */
export async function pullImage(socket: string, image: string): Promise<void> {
  await callImages(socket, 'PullImage', image, 15 * 60_000)
}
