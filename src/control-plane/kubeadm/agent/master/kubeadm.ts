import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { connect } from 'node:net'
import { command, ctr } from '../../../../agent/command.ts'
import { readIfThere, writeDurably } from '../../../../agent/files.ts'
import { succeeds } from '../../../../base/errors.ts'
import {
  type ClusterConfiguration,
  type NodeIdentity,
  nodeConfiguration,
} from '../../../../kube/kubeadm/cluster-configuration.ts'

/** What kubeadm needs to generate a master's files. */
export interface KubeadmInput {
  configuration: ClusterConfiguration
  identity: NodeIdentity
}

const timeoutMs = 15 * 60_000

/** kubeadm cannot choose between two runtimes. Since 1.34 it records the socket in instance-config.yaml. */
export async function criSocket(): Promise<string | undefined> {
  const files = ['kubeadm-flags.env', 'instance-config.yaml', 'config.yaml'].map((name) =>
    readIfThere(`/var/lib/kubelet/${name}`),
  )
  return /container-?runtime-?endpoint(?:=|: *"?)(unix:[^\s"]+)/i.exec(
    (await Promise.all(files)).join('\n'),
  )?.[1]
}

/** kubelet stays healthy for minutes after its runtime has stopped. */
export async function runtimeResponds(): Promise<boolean> {
  const endpoint = await criSocket()
  // kubeadm always records the socket, so an administrator has configured kubelet some other way.
  if (!endpoint) return true
  const socket = connect(endpoint.replace(/^unix:(\/\/)?/, ''))
  return succeeds(once(socket, 'connect')).finally(() => socket.destroy())
}

/** Runs kubeadm with a config file, so that it contacts neither the cluster nor the internet. @param root a chroot for it */
export async function kubeadm(
  args: readonly string[],
  { configuration, identity }: KubeadmInput,
  root = '',
): Promise<string> {
  const file = `/run/holdfast/kubeadm-${process.pid}.yaml`
  await writeDurably(
    root + file,
    nodeConfiguration(configuration, { ...identity, criSocket: await criSocket() }),
  )
  return command('kubeadm', [...args, `--config=${file}`, ...(root ? [`--rootfs=${root}`] : [])], {
    timeoutMs,
  }).finally(() => rm(root + file, { force: true }))
}

const pullTimeoutMs = 15 * 60_000

/**
 * Pre-pulls images.
 * @param images default: those in the kubeadm configuration. The sandbox image is left to the node's runtime.
 */
export async function pullImages({
  images,
  ...input
}: KubeadmInput & { images?: readonly string[] }): Promise<void> {
  const listed = images ?? (await kubeadm(['config', 'images', 'list'], input)).split('\n')
  const wanted = listed.filter((image) => image !== '' && !image.includes('/pause:'))
  const missing = await provideImages(wanted)
  if (missing?.length === 0) return
  await kubeadm(['config', 'images', 'pull'], input).catch((error: unknown) => {
    // A host that cannot list its images may have them all.
    if (missing !== undefined) throw error
  })
}

/** Pulls these images if the host has crictl. @returns the missing ones, or undefined if images cannot be listed */
export async function provideImages(wanted: readonly string[]): Promise<string[] | undefined> {
  const socket = await criSocket()
  const crictl = (...args: string[]): Promise<string> =>
    command('crictl', [...(socket ? [`--runtime-endpoint=${socket}`] : []), ...args], {
      timeoutMs: pullTimeoutMs,
    })
  if (await crictl('version').catch(() => undefined)) {
    for (const image of wanted) await crictl('inspecti', '--quiet', image).catch(() => crictl('pull', image))
    return []
  }
  const present = await ctr('images', 'list', '--quiet').catch(() => undefined)
  // containerd lists `busybox` as docker.io/library/busybox:latest.
  const isPresent = (image: string): boolean =>
    (present ?? '')
      .split('\n')
      .some((one) => [image, `${image}:latest`].some((name) => `/${one}`.endsWith(`/${name}`)))
  return present === undefined ? undefined : wanted.filter((image) => !isPresent(image))
}

/** Renders kubeadm's manifests for an add-on as YAML. Changes nothing. */
export const printAddon = ({ addon, ...input }: KubeadmInput & { addon: string }): Promise<string> =>
  kubeadm(['init', 'phase', 'addon', addon, '--print-manifest'], input)
