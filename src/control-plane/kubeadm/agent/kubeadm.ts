import { rm } from 'node:fs/promises'
import { command } from '../../../agent/command.ts'
import { readIfThere, writeDurably } from '../../../agent/files.ts'
import {
  type ClusterConfiguration,
  type NodeIdentity,
  nodeConfiguration,
} from '../observe/cluster-configuration.ts'

/** What kubeadm has to know to make a master's files. */
export interface KubeadmInput {
  configuration: ClusterConfiguration
  identity: NodeIdentity
}

const timeoutMs = 15 * 60_000

/** kubeadm cannot choose between two runtimes. Since 1.34 it keeps its choice in the second file. */
export async function criSocket(): Promise<string | undefined> {
  const files = ['kubeadm-flags.env', 'instance-config.yaml', 'config.yaml'].map((name) =>
    readIfThere(`/var/lib/kubelet/${name}`),
  )
  return /container-?runtime-?endpoint(?:=|: *"?)(unix:[^\s"]+)/i.exec(
    (await Promise.all(files)).join('\n'),
  )?.[1]
}

/** Runs kubeadm with a configuration, so that it asks neither the cluster nor the internet. */
export async function kubeadm(
  words: readonly string[],
  { configuration, identity }: KubeadmInput,
): Promise<string> {
  const file = `/run/holdfast/kubeadm-${process.pid}.yaml`
  await writeDurably(file, nodeConfiguration(configuration, { ...identity, criSocket: await criSocket() }))
  return command('kubeadm', [...words, `--config=${file}`], { timeoutMs }).finally(() =>
    rm(file, { force: true }),
  )
}
