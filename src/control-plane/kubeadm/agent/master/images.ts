import { existsSync } from 'node:fs'
import { command } from '../../../../agent/command.ts'
import { pinnedImage } from '../../../../base/constants.ts'
import { HoldfastError, messageOf } from '../../../../base/errors.ts'
import { imageStatus, pullImage } from '../../../../kube/cri.ts'
import { criSocket, type KubeadmInput, kubeadm } from './kubeadm.ts'

/** The images that a host needs before it runs a control plane. They go through the CRI, so crictl is not needed. */

/** Where kubeadm looks on a host that is not a node yet. */
const usualSockets = ['/run/containerd/containerd.sock', '/run/crio/crio.sock', '/run/cri-dockerd.sock']

export const runtimeSocket = async (): Promise<string> =>
  (await criSocket())?.replace(/^unix:(\/\/)?/, '') ?? usualSockets.find(existsSync) ?? usualSockets[0] ?? ''

/**
 * Pulls the image unless the host has it. @throws HoldfastError `host-command-failed`
 * @action keep-images
 */
export async function provideImage(image: string): Promise<void> {
  const socket = await runtimeSocket()
  if (await imageStatus(socket, image)) return
  const why = await pullImage(socket, image).catch(messageOf)
  if (await imageStatus(socket, image)) return
  throw new HoldfastError('host-command-failed', `it is missing image ${image}, and cannot pull it: ${why}`, {
    remedy: "Check the runtime's access to the registry, or import the image.",
  })
}

/** @param images default: those in the kubeadm configuration. The sandbox image is left to the node's runtime. */
export async function pullImages({
  images,
  ...input
}: KubeadmInput & { images?: readonly string[] }): Promise<void> {
  const listed = images ?? (await kubeadm(['config', 'images', 'list'], input)).split('\n')
  for (const image of listed) if (image !== '' && !image.includes('/pause:')) await provideImage(image)
}

/** Marks the pins that Holdfast may remove again. */
const ownPin = 'holdfast.dev/spare'

/**
 * Keeps the kubelet from deleting these unused images, and releases those that were pinned before. Only containerd can
 * pin an image on request. With other runtimes, a spare pulls it again.
 * @action keep-images
 */
export async function pinImages(images: readonly string[]): Promise<void> {
  const socket = await runtimeSocket()
  if (!socket.includes('containerd')) return
  const ctr = (...args: string[]): Promise<string> =>
    command('ctr', [`--address=${socket}`, '--namespace=k8s.io', 'images', ...args])
  const own = (await ctr('list', '--quiet', `labels."${ownPin}"`)).split('\n').filter(Boolean)
  const found = (await Promise.all(images.map((image) => imageStatus(socket, image)))).flatMap(
    (one) => one ?? [],
  )
  // An empty value removes a label.
  for (const name of own.filter((one) => !found.some(({ names }) => names.includes(one))))
    await ctr('label', name, `${ownPin}=`, pinnedImage.replace(/=.*/, '='))
  for (const { names, isPinned } of found) {
    const [name] = names
    if (name && !isPinned && !own.includes(name)) await ctr('label', name, `${ownPin}=true`, pinnedImage)
  }
}
