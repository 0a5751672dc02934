import { createConnection } from 'node:net'
import { messageOf } from '../base/errors.ts'
import { grpcCall, unimplemented } from '../base/system/grpc.ts'
import { bytesField, type Message, parseMessage } from './etcd/protobuf.ts'

/** The images and pods of a container runtime. Source: k8s.io/cri-api, pkg/apis/runtime/v1/api.proto. */

/** containerd before 1.6 has only v1alpha2, with the same messages. */
async function call(socket: string, method: string, request: Buffer, timeoutMs: number): Promise<Message> {
  for (const version of ['v1', 'v1alpha2']) {
    const path = `/runtime.${version}.${method}`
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

const textField = (text: string): Buffer => bytesField(1, Buffer.from(text))

const callImages = (socket: string, method: string, image: string, timeoutMs: number): Promise<Message> =>
  call(socket, `ImageService/${method}`, bytesField(1, textField(image)), timeoutMs)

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

/** Removes a static pod's sandboxes with their containers. kubelet creates new ones while the manifest is there. */
export async function removeStaticPod(socket: string, pod: string): Promise<void> {
  const ask = (method: string, request: Buffer): Promise<Message> =>
    call(socket, `RuntimeService/${method}`, request, 20_000)
  for (const sandbox of (await ask('ListPodSandbox', Buffer.alloc(0))).messages(1)) {
    const [name = '', uid = '', namespace] = [1, 2, 3].map((at) =>
      sandbox.messages(2)[0]?.bytes(at).toString(),
    )
    // kubelet appends the node's name. Only static pods have a UID without dashes.
    if (namespace !== 'kube-system' || !name.startsWith(`${pod}-`) || !/^[0-9a-f]+$/.test(uid)) continue
    const id = textField(sandbox.bytes(1).toString())
    for (const method of ['StopPodSandbox', 'RemovePodSandbox']) await ask(method, id)
  }
}
