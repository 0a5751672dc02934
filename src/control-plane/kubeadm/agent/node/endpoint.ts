import { existsSync } from 'node:fs'
import { readdir, rm, stat } from 'node:fs/promises'
import { hostname } from 'node:os'
import { command } from '../../../../agent/command.ts'
import { readIfThere, writeDurably, writeIfChanged } from '../../../../agent/files.ts'
import { changeHostsFile } from '../../../../agent/node/hosts-file.ts'
import { endpointIn } from '../../../../kube/kubeadm/cluster-configuration.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import { apiPortIn, flagIn, flagsOf, type Manifests, serverIn } from '../../../../kube/kubeadm/static-pod.ts'
import { withName } from '../../host/hosts-file.ts'
import { balancerConfig, endpointDropIn, endpointFile, kubeadmFile } from '../../host/paths.ts'
import { textOf } from '../files.ts'

/** Needs no agent, so it keeps working after `release`. kube-proxy gets a copy of /etc/hosts when it starts. */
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

/** Sets the endpoint's address for this host and its hostNetwork pods. */
export async function nameEndpoint({ name, address, isReleased }: EndpointName): Promise<void> {
  if (isReleased) for (const file of [endpointFile, endpointDropIn]) await rm(file, { force: true })
  else await writeDurably(endpointFile, `${address} ${name}\n`, 0o644)
  await changeHostsFile((text) => withName(text, name, address))
  await nameInPods(await kubeletPodsFolder(), name, address)
  if (isReleased || (await writeIfChanged(endpointDropIn, dropIn, 0o644)))
    await command('systemctl', ['daemon-reload'])
}

/** Restores the /etc/hosts entry if something else has removed or changed it. @action keep-network */
export async function keepEndpointName(): Promise<void> {
  const [address, name] = ((await readIfThere(endpointFile)) ?? '').trim().split(' ')
  if (name) await changeHostsFile((text) => withName(text, name, address))
}

/** Restarts kubelet only if its kubeconfig changes. Pods keep running. @returns whether the file changed */
async function setServer(name: string, server: string): Promise<boolean> {
  const text = (await readIfThere(inKubernetes(name)))?.replaceAll(/(?<= server: ).*/g, () => server)
  const hasChanged = text !== undefined && (await writeIfChanged(inKubernetes(name), text))
  if (hasChanged && name === 'kubelet.conf') await command('systemctl', ['restart', 'kubelet'])
  return hasChanged
}

/** @param servers server URLs, keyed by file name in /etc/kubernetes */
export async function pointKubeconfigs({ servers }: { servers: Record<string, string> }): Promise<void> {
  for (const [name, server] of Object.entries(servers)) await setServer(name, server)
}

/**
 * Like kubeadm, points a new master's kubelet at the local apiserver. If a DaemonSet serves the cluster's own endpoint,
 * no kubelet could otherwise start it after an outage.
 * @returns whether it restarted kubelet
 */
export async function useLocalApiserver(manifests: Manifests): Promise<boolean> {
  const address = flagIn(manifests, 'kube-apiserver', 'advertise-address')
  if (!address || !existsSync(kubeadmFile) || existsSync(endpointFile) || existsSync(balancerConfig))
    return false
  return setServer('kubelet.conf', `https://${address}:${apiPortIn(manifests)}`)
}

/** Switches a spare's kubelet to the cluster's own endpoint, because no load balancer serves the local address. */
export async function leaveLocalApiserver(manifests: Manifests): Promise<void> {
  if (existsSync(endpointFile)) return
  const port = apiPortIn(manifests)
  const own = [flagIn(manifests, 'kube-apiserver', 'advertise-address'), '127.0.0.1', 'localhost', hostname()]
  const isLocal = (url?: string): boolean => own.some((host) => url === `https://${host}:${port}`)
  const serverOf = (file: string): string | undefined => serverIn(textOf(inKubernetes(file)))
  const controlPlaneEndpoint = /"controlPlaneEndpoint":"(.*?)"/.exec(textOf(kubeadmFile) ?? '')?.[1]
  const endpoint = endpointIn({ controlPlaneEndpoint }, port)
  const candidates = [serverOf('admin.conf'), endpoint.host && `https://${endpoint.host}:${endpoint.port}`]
  const server = candidates.find((url) => url && !isLocal(url))
  if (server && isLocal(serverOf('kubelet.conf'))) await setServer('kubelet.conf', server)
}

/** kubelet writes these lines: `nodeHostsFileContent` in pkg/kubelet/kubelet_pods.go. */
const hostNetworkHeader = '# Kubernetes-managed hosts file (host network).\n'
const aliasesHeader = '\n# Entries added by HostAliases.\n'

/** A container can write anything into its copy. */
const maxHostsFileBytes = 4 * 2 ** 20

/**
 * A hostNetwork pod gets a copy of /etc/hosts when one of its containers starts. Editing the copies points such pods at
 * the new address without a restart, wherever they got the name from.
 */
export async function nameInPods(
  podsFolder: string,
  name: string,
  address: string | undefined,
): Promise<void> {
  const change = (text: string): string => {
    if (!text.startsWith(hostNetworkHeader)) return text
    const [copy = '', ...aliases] = text.split(aliasesHeader)
    return [withName(copy, name, address), ...aliases].join(aliasesHeader)
  }
  for (const pod of await readdir(podsFolder).catch(ifGone([]))) {
    const path = `${podsFolder}/${pod}/etc-hosts`
    const file = await stat(path).catch(ifGone(undefined))
    if (file?.isFile() && file.size <= maxHostsFileBytes)
      await changeHostsFile(change, path).catch(ifGone(undefined))
  }
}

/** A pod can terminate at any time. */
const ifGone =
  <T>(value: T) =>
  (error: NodeJS.ErrnoException): T => {
    if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return value
    throw error
  }

async function kubeletPodsFolder(): Promise<string> {
  const pid = await command('systemctl', ['show', '--value', '--property=MainPID', 'kubelet'])
  const words = (await readIfThere(`/proc/${pid.trim()}/cmdline`))?.split('\0') ?? []
  const root = flagsOf({ command: words }).findLast(({ name }) => name === 'root-dir')?.value
  return `${root ?? '/var/lib/kubelet'}/pods`
}
