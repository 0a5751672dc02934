import { HoldfastError, succeeds } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import { firstOf } from '../../../spec/nearest.ts'

const kubeletFolder = '/var/lib/kubelet'
const maxShown = 3

/** The latest first. The kernel writes spaces, tabs, newlines and backslashes in octal. */
async function mountsBelow(host: Host, folder: string): Promise<string[]> {
  const { stdout } = await host.run(['cat', '/proc/self/mounts'])
  return stdout
    .split('\n')
    .map((line) => line.split(' ')[1] ?? '')
    .map((path) =>
      path.replaceAll(/\\([0-7]{3})/g, (_, code) => String.fromCharCode(Number.parseInt(code, 8))),
    )
    .filter((path) => path.startsWith(`${folder}/`))
    .reverse()
}

/**
 * `kubeadm reset` empties kubelet's directory. Before 1.30, it ignored a failed unmount and deleted the volume's files
 * too (kubernetes/kubeadm#2923).
 * @throws HoldfastError `host-command-failed` if a volume stays mounted
 */
export async function unmountPodVolumes(host: Host): Promise<void> {
  await succeeds(host.run(['systemctl', 'stop', 'kubelet']))
  const folder = (await host.run(['realpath', '-m', kubeletFolder])).stdout.trim()
  const mounted = await mountsBelow(host, folder)
  if (mounted.length === 0) return
  // Unmounting a shared mount also unmounts its peers, so an error need not mean that anything is left.
  await succeeds(host.run(['umount', ...mounted]))
  const left = [...new Set(await mountsBelow(host, folder))]
  if (left.length > 0)
    throw new HoldfastError(
      'host-command-failed',
      `${host.name} cannot unmount ${firstOf(left, maxShown).join(', ')}`,
      {
        remedy:
          'No volume was changed. Stop what uses it, which `fuser -vm PATH` shows, then rerun the command.',
      },
    )
}
