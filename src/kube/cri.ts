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

const exitedState = 2

/**
 * Removes the containers with this name from a static pod in kube-system, if all of them have exited. It then stops
 * their sandbox, which makes kubelet look at the pod at once.
 * @returns whether it removed any
 */
export async function removeExited(socket: string, name: string): Promise<boolean> {
  const ask = (method: string, request: Buffer = Buffer.alloc(0)): Promise<Message> =>
    call(socket, `RuntimeService/${method}`, request, 20_000)
  const text = (message: Message | undefined, field: number): string => String(message?.bytes(field) ?? '')
  const staticPods = (await ask('ListPodSandbox')).messages(1).flatMap((sandbox) => {
    const [metadata] = sandbox.messages(2)
    // Only static pods have a UID without dashes.
    return text(metadata, 3) === 'kube-system' && /^[0-9a-f]+$/.test(text(metadata, 2))
      ? text(sandbox, 1)
      : []
  })
  const containers = (await ask('ListContainers'))
    .messages(1)
    .filter((one) => text(one.messages(3)[0], 1) === name && staticPods.includes(text(one, 2)))
  if (containers.some((one) => one.number(6) !== exitedState)) return false
  for (const one of containers) await ask('RemoveContainer', textField(text(one, 1)))
  for (const id of new Set(containers.map((one) => text(one, 2)))) await ask('StopPodSandbox', textField(id))
  return containers.length > 0
}
