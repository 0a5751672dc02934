import { ports } from '../../base/constants.ts'
import { HoldfastError, messageWithRemedy } from '../../base/errors.ts'
import type { SshHost } from '../../base/exec/ssh.ts'
import { withCurrentRoles } from '../../core/healing/roles.ts'
import type { Machine } from '../../core/inventory.ts'
import type { HostNode } from '../../core/plan/host-node.ts'
import { mastersAmong, roleOf } from '../../spec/host-roles.ts'
import { hostGroups } from '../../spec/master-groups.ts'
import {
  type ClusterSpec,
  type CurrentHost,
  type Declaration,
  type HostSpec,
  hostsZone,
} from '../../spec/types.ts'
import { declaredClusters, tryReadDeclared } from '../../state/declared.ts'
import type { OpenCloud } from '../cloud.ts'
import { connectTo, type SshOptions, unreachableHostCache } from '../ssh.ts'

/** Existing hosts, as listed in the cluster spec. Holdfast neither creates nor deletes these machines. */
export const openCloud: OpenCloud = ({ home, store, acceptNewHostKeys }) => {
  const options = { home, acceptNewHostKeys, silent: unreachableHostCache() }
  /** The clusters that this command has reached. */
  const inUse = new Set<string>()
  const declared = async (name: string): Promise<Declaration | undefined> =>
    (await tryReadDeclared(store, name))?.declaration

  function ssh(cluster: string): SshOptions {
    inUse.add(cluster)
    return options
  }

  async function connect(machineId: string): Promise<SshHost> {
    // Another cluster's spec may be corrupt, or written by a newer release.
    const readable = async (name: string) =>
      (await declared(name).catch((error: unknown) => (inUse.has(name) ? Promise.reject(error) : undefined)))
        ?.cluster ?? []
    const all = await Promise.all((await declaredClusters(store)).map(readable))
    const { cluster, host } = findHost(all.flat(), machineId, inUse)
    return connectTo(host, ssh(cluster.metadata.name))
  }

  return {
    limits: { transfersAtOnce: 8, returnsWithinMs: 9 * 60_000, isSlow: true },
    faults: { needsConsent: true, hasVolumes: false, storeFolder: undefined },
    ssh,
    async observe(name, { needsWorkers } = { needsWorkers: true }) {
      const hosts = (await declared(name))?.cluster.spec.hosts ?? []
      const isNeeded = ({ role }: HostSpec): boolean => needsWorkers || role !== 'node'
      const asked = await Promise.all(hosts.filter(isNeeded).map((host) => probeHost(host, ssh(name))))
      const present = withCurrentRoles(hosts, asked)
      const [first] = mastersAmong(present)
      return {
        ...(first ? { endpoint: { address: first.address, port: ports.apiserver } } : {}),
        groups: hostGroups(name, present).map(({ metadata, spec }) => ({ name: metadata.name, ...spec })),
        machines: present.filter(isNeeded).map((host, at) => machineOf(host, asked[at])),
        volumes: [],
      }
    },
    host: connect,
    terminal: async (machineId, command) => (await connect(machineId)).command(command, true),
    async power(machineId, action) {
      // `--force --force` skips the clean shutdown. The command must return before the connection drops.
      const restart = `sleep 0.3; systemctl reboot ${action === 'kill' ? '--force --force' : ''}`
      await (await connect(machineId)).run(['systemd-run', '--quiet', 'sh', '-c', restart])
    },
  }
}

/**
 * Prints the start time of PID 1 in seconds, which in a container differs from the kernel's boot time. Then prints the
 * apiserver's advertise address, because SSH may use an alias or another network, and the paths of its manifest.
 */
const machineScript = `
booted=$(sed -n 's/^btime //p' /proc/stat)
set -- $(sed 's/.*) //' /proc/1/stat)
echo $((booted + \${20} / 100))
echo "$(sed -n 's/^ *- --advertise-address=//p' /etc/kubernetes/manifests/kube-apiserver.yaml 2>/dev/null)"
cd /etc/kubernetes 2>/dev/null && ls manifests/kube-apiserver.yaml holdfast-stopped/kube-apiserver.yaml holdfast-recovery/kube-apiserver.yaml 2>/dev/null || :`

interface HostProbe extends Pick<HostNode, 'name' | 'member' | 'unreachable'> {
  bootedMs: number
  /** The address of its apiserver. */
  advertised?: string
}

async function probeHost(host: HostSpec, options: SshOptions): Promise<HostProbe> {
  const { name } = host
  try {
    const [seconds, advertised, manifest] = (
      await connectTo(host, options).run(['sh', '-c', machineScript])
    ).stdout.split('\n')
    return {
      name,
      bootedMs: Number(seconds) * 1000,
      ...(advertised && { advertised }),
      ...(manifest && { member: 'voter' }),
    }
  } catch (error) {
    // An unreachable host may be a master, so it ranks between hosts with an apiserver and hosts without one.
    return {
      name,
      bootedMs: 0,
      unreachable: messageWithRemedy(error),
      member: 'learner',
    }
  }
}

function machineOf(
  host: CurrentHost,
  { bootedMs = 0, advertised, unreachable }: Partial<HostProbe> = {},
): Machine {
  const role = roleOf(host)
  return {
    id: host.name,
    group: role === 'master' ? `master ${host.name}` : host.role === 'spare' ? 'spares' : 'nodes',
    role,
    zone: hostsZone,
    address: advertised ?? host.address,
    state: unreachable ? 'stopped' : 'running',
    bootedAt: new Date(bootedMs).toISOString(),
    ...(unreachable && { trouble: unreachable }),
  }
}

/**
 * Hosts of different clusters may have the same name. Pure.
 * @param inUse the clusters that the command works on, used to resolve an ambiguous name
 * @throws HoldfastError `machine-not-found` if the name is unknown or still ambiguous
 */
export function findHost(
  clusters: readonly ClusterSpec[],
  name: string,
  inUse: ReadonlySet<string>,
): { cluster: ClusterSpec; host: HostSpec } {
  const all = clusters.flatMap((cluster) =>
    (cluster.spec.hosts ?? []).filter((host) => host.name === name).map((host) => ({ cluster, host })),
  )
  const [only, other] = all.length > 1 ? all.filter(({ cluster }) => inUse.has(cluster.metadata.name)) : all
  if (only && !other) return only
  if (all.length === 0) throw new HoldfastError('machine-not-found', `Machine "${name}" not found`)
  const names = all.map(({ cluster }) => cluster.metadata.name).join(', ')
  throw new HoldfastError('machine-not-found', `Several clusters have a host "${name}": ${names}`, {
    remedy: 'Specify one with --cluster or HOLDFAST_CLUSTER.',
  })
}
