import { rm } from 'node:fs/promises'
import { command } from '../../../agent/command.ts'
import { readIfThere, writeDurably, writeIfChanged } from '../../../agent/files.ts'
import { changeHostsFile } from '../../../agent/node/hosts-file.ts'
import { withName } from '../observe/hosts-file.ts'
import { endpointDropIn, endpointFile, inKubernetes } from '../paths.ts'
import { kubeletPodsFolder, nameInPods } from './pod-hosts.ts'

/** It needs no agent, so it also works after `release`. kube-proxy gets a copy of the file when it starts. */
const dropIn = `# Written by Holdfast. cloud-init may write /etc/hosts again at each boot.
[Unit]
After=cloud-init.service cloud-init-network.service

[Service]
ExecStartPre=-/bin/sh -c 'grep -qxFf ${endpointFile} /etc/hosts || cat ${endpointFile} >>/etc/hosts'
`

export interface EndpointName {
  name: string
  /** Undefined removes the name. */
  address: string | undefined
  /** Holdfast no longer maintains the name. */
  isReleased?: boolean
}

/** Sets the endpoint's address for this host and the pods on its network. */
export async function nameEndpoint({ name, address, isReleased }: EndpointName): Promise<void> {
  if (isReleased) for (const file of [endpointFile, endpointDropIn]) await rm(file, { force: true })
  else await writeDurably(endpointFile, `${address} ${name}\n`, 0o644)
  await changeHostsFile((text) => withName(text, name, address))
  await nameInPods(await kubeletPodsFolder(), name, address)
  if (isReleased || (await writeIfChanged(endpointDropIn, dropIn, 0o644)))
    await command('systemctl', ['daemon-reload'])
}

/** Puts the name back if another program has removed or changed it. */
export async function keepEndpointName(): Promise<void> {
  const [address, name] = ((await readIfThere(endpointFile)) ?? '').trim().split(' ')
  if (name) await changeHostsFile((text) => withName(text, name, address))
}

/**
 * Restarts kubelet only if its kubeconfig changes. Pods keep running.
 * @param servers by the name of a file in /etc/kubernetes
 */
export async function pointKubeconfigs({ servers }: { servers: Record<string, string> }): Promise<void> {
  for (const [name, server] of Object.entries(servers)) {
    const text = await readIfThere(inKubernetes(name))
    const hasChanged =
      text !== undefined &&
      (await writeIfChanged(
        inKubernetes(name),
        text.replaceAll(/(?<= server: ).*/g, () => server),
      ))
    if (hasChanged && name === 'kubelet.conf') await command('systemctl', ['restart', 'kubelet'])
  }
}
