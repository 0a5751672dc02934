import type { SshHost } from '../../../base/exec/ssh.ts'
import { connectTo, type SshOptions } from '../../../clouds/ssh.ts'
import { hasSpares, poolAmong } from '../../../spec/host-roles.ts'
import type { HostSpec } from '../../../spec/types.ts'
import { type Clients, openClients } from '../connect/clients.ts'
import { type ObservedCluster, observeCluster } from './observe.ts'

export type SshSettings = Pick<HostSpec, 'user' | 'port' | 'identityFile' | 'jump'>

/** Connections to the hosts of one cluster. */
export interface Access extends Clients {
  /** The host with this node's name. An unknown one gets the settings of the first host. */
  hostOf(name: string, address: string): SshHost
  /** The declared masters and spares. Any of them may be a master now. */
  masters: readonly SshHost[]
  round(): Access
  /** How long an apiserver or etcd member may take to respond. */
  timeoutMs: number
  /**
   * Logs in to every node, or with `isQuick` to only a sample of the healthy workers.
   * @throws HoldfastError `cluster-not-supported` for external etcd, unless the caller plans no changes
   */
  observe(options?: { isReadOnly?: boolean; isQuick?: boolean }): Promise<ObservedCluster>
}

export interface AccessOptions extends SshOptions {
  /** For checks: anything that is slower to respond counts as down, and hosts that are down are not waited for. */
  checkTimeoutMs?: number | undefined
  /** Whether the spec chooses a load balancer. */
  hasBalancer?: boolean
}

const defaultTimeoutMs = 10_000

export function openAccess(cluster: string, hosts: readonly HostSpec[], options: AccessOptions): Access {
  const { checkTimeoutMs, hasBalancer = false } = options
  const timeoutMs = checkTimeoutMs ?? defaultTimeoutMs
  const hostOf = (name: string, address: string): SshHost =>
    connectTo(
      hosts.find((host) => host.name === name) ?? { ...hosts[0], name, address, role: 'node' },
      options,
    )
  const masters = poolAmong(hosts).map(({ name, address }) => hostOf(name, address))
  const pool = hasSpares(hosts) ? masters.map(({ name }) => name) : []
  const workers = hosts.flatMap(({ name, role }) => (role === 'node' ? name : []))
  const accessWith = (clients: Clients): Access => ({
    ...clients,
    round: () => accessWith(clients.round()),
    hostOf,
    masters,
    timeoutMs,
    observe({ isQuick, ...asked } = {}) {
      // Only a login records a host key.
      const skippable = isQuick && !options.acceptNewHostKeys ? workers : []
      return observeCluster({
        ...clients,
        ...asked,
        hostOf,
        cluster,
        pool,
        failsFast: checkTimeoutMs !== undefined,
        hasBalancer,
        skippable,
      })
    },
  })
  return accessWith(openClients({ cluster, masters, timeoutMs }))
}
