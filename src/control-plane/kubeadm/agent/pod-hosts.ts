import { readdir, stat } from 'node:fs/promises'
import { command } from '../../../agent/command.ts'
import { readIfThere } from '../../../agent/files.ts'
import { changeHostsFile } from '../../../agent/node/hosts-file.ts'
import { flagsOf } from '../manifests/static-pod.ts'
import { withName } from '../observe/hosts-file.ts'

/** kubelet writes these lines: `nodeHostsFileContent` in pkg/kubelet/kubelet_pods.go. */
const hostNetworkHeader = '# Kubernetes-managed hosts file (host network).\n'
const aliasesHeader = '\n# Entries added by HostAliases.\n'

/** A container can write anything into its copy. */
const largestBytes = 4 * 2 ** 20

/**
 * A pod on the host's network gets a copy of /etc/hosts when one of its containers starts. Changing the copies leads such
 * pods to the new address without a restart, wherever they got the name from.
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
    if (file?.isFile() && file.size <= largestBytes)
      await changeHostsFile(change, path).catch(ifGone(undefined))
  }
}

/** Pods end at any time. */
const ifGone =
  <T>(value: T) =>
  (error: NodeJS.ErrnoException): T => {
    if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return value
    throw error
  }

export async function kubeletPodsFolder(): Promise<string> {
  const pid = await command('systemctl', ['show', '--value', '--property=MainPID', 'kubelet'])
  const words = (await readIfThere(`/proc/${pid.trim()}/cmdline`))?.split('\0') ?? []
  const root = flagsOf({ command: words }).findLast(({ name }) => name === 'root-dir')?.value
  return `${root ?? '/var/lib/kubelet'}/pods`
}
