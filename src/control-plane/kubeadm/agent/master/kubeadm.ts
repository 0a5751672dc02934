import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { connect } from 'node:net'
import { command } from '../../../../agent/command.ts'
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

/** Renders kubeadm's manifests for an add-on as YAML. Changes nothing. */
export const printAddon = ({ addon, ...input }: KubeadmInput & { addon: string }): Promise<string> =>
  kubeadm(['init', 'phase', 'addon', addon, '--print-manifest'], input)
