import { createConnection } from 'node:net'
import { messageOf } from '../base/errors.ts'
import { grpcCall, unimplemented } from '../base/system/grpc.ts'
import { bytesField, type Message, parseMessage } from './etcd/protobuf.ts'

/** The image service of a container runtime. Source: k8s.io/cri-api, pkg/apis/runtime/v1/api.proto. */

/** containerd before 1.6 has only v1alpha2, with the same messages. */
async function callImages(
  socket: string,
  method: string,
  image: string,
  timeoutMs: number,
): Promise<Message> {
  const request = bytesField(1, bytesField(1, Buffer.from(image)))
  for (const version of ['v1', 'v1alpha2']) {
    const path = `/runtime.${version}.ImageService/${method}`
    const { status, message, body } = await grpcCall(
      createConnection(socket),
      path,
      request,
      timeoutMs,
    ).catch((cause: unknown) => Promise.reject(new Error(`${socket}: ${messageOf(cause)}`, { cause })))
    if (status === unimplemented) continue
    const response = status === 0 && parseMessage(body)
    if (!response) throw new Error(message || `${socket} sent an invalid response`)
    return response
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
