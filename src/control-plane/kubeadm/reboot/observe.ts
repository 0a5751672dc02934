import { HoldfastError, messageOf } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import type { HostNode } from '../../../core/plan/host-node.ts'
import { isMasterHost, type RebootCluster, type RebootNode } from '../../../core/plan/reboot.ts'
import { kubeApi } from '../../../kube/api/api.ts'
import { operatorLockFile } from '../host/paths.ts'
import { parsePrinted, printing } from '../host/read-files.ts'
import type { Access } from '../observe/access.ts'
import type { ObservedCluster } from '../observe/observe.ts'

export type RebootObservation = Omit<ObservedCluster, 'nodes'> & RebootCluster

/** Also probes each master's own apiserver. @throws HoldfastError `no-master` */
export async function observeForReboot(access: Access): Promise<RebootObservation> {
  const observed = await access.observe()
  const { etcd, facts } = observed
  const leaderId = etcd.statuses.find(({ serves }) => serves)?.status?.leaderId
  const nodes = await Promise.all(
    observed.nodes.map(
      async (node): Promise<RebootNode> => ({
        ...node,
        apiserverError:
          isMasterHost(node) && !node.unreachable
            ? await askIfReady(access, node).catch(messageOf)
            : undefined,
        leads: leaderId !== undefined && node.memberId === leaderId,
        installedKubelet: facts.get(node.name)?.kubeletVersion,
      }),
    ),
  )
  const strays = etcd.members.filter(({ id }) => !nodes.some(({ memberId }) => memberId === id))
  return { ...observed, nodes, strayMembers: strays.map(({ id, name }) => name || id) }
}

async function askIfReady({ apiserverOn, hostOf }: Access, node: HostNode): Promise<undefined> {
  const api = kubeApi(await apiserverOn(hostOf(node.name, node.internalIp)))
  await api.rawGet('/readyz', { timeoutMs: 5_000 }).finally(() => api.close())
  return undefined
}

/** A host's current boot. */
export interface Boot {
  /** Changes with each reboot, even in a container, and does not depend on the clock. */
  id: string
  /** What kubelet reports as its node's `bootID`. */
  kernelId: string
  isStopping: boolean
  /** An operator holds the cluster's lock on this host. */
  isLocked: boolean
}

const script = `${printing}
text kernel "$(cat /proc/sys/kernel/random/boot_id)"
text init "$(sed 's/.*) //' /proc/1/stat | cut -d ' ' -f 20)"
text system "$(systemctl is-system-running)"
text locked "$(flock --shared --nonblock ${operatorLockFile} true || echo yes)"`

export async function readBoot(host: Host): Promise<Boot> {
  const printed = parsePrinted((await host.run(['sh', '-c', script], { timeoutMs: 20_000 })).stdout)
  const [kernelId, initStart] = [printed.get('kernel'), printed.get('init')]
  // The script's processes may be killed one by one while the host shuts down.
  if (!kernelId || !initStart) throw new Error(`cannot determine when ${host.name} booted`)
  return {
    id: `${kernelId} ${initStart}`,
    kernelId,
    isStopping: printed.get('system') === 'stopping',
    isLocked: printed.has('locked'),
  }
}

const required = 'Reboot is required'

/**
 * Debian creates the first file, and SUSE the second. `needs-restarting` exits with 1 both for "yes" and for an error,
 * so its output decides. Prints nothing for "no".
 */
const requiredScript = `
ask() { output=$(LC_ALL=C "$@" --reboothint 2>&1 </dev/null) || echo "\${output:-$1 failed}"; }
if [ -e /var/run/reboot-required ] || [ -e /var/run/reboot-needed ]; then echo ${required}
elif command -v dnf >/dev/null; then ask dnf needs-restarting
elif command -v needs-restarting >/dev/null; then ask needs-restarting
fi`

/** Whether an updated package needs a reboot. @throws HoldfastError `host-command-failed` if the host cannot tell */
export async function isRebootRequired(host: Host): Promise<boolean> {
  // dnf 5 may download repository metadata first.
  const output = (await host.run(['sh', '-c', requiredScript], { timeoutMs: 5 * 60_000 })).stdout.trim()
  if (output === '' || output.includes(required)) return output !== ''
  throw new HoldfastError(
    'host-command-failed',
    `Cannot determine whether ${host.name} needs a reboot: ${output.slice(-500)}`,
    {
      remedy:
        'Check `dnf needs-restarting -r` on the host, which needs dnf-plugins-core or dnf5-plugins. Or omit --if-needed.',
    },
  )
}
