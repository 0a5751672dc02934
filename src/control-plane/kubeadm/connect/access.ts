import { join } from 'node:path'
import { type SshHost, sshHost } from '../../../base/exec/ssh.ts'
import type { Home } from '../../../base/system/home.ts'
import type { SilentHosts } from '../../../clouds/ssh.ts'
import { mastersAmong } from '../../../spec/master-groups.ts'
import type { HostSpec } from '../../../spec/types.ts'
import { lookAtCluster, type SeenCluster } from '../observe/observe.ts'
import { type Clients, openClients } from './clients.ts'

export type SshSettings = Pick<HostSpec, 'user' | 'port' | 'identityFile' | 'jump'>

/** Connections to the hosts of one cluster. */
export interface Access extends Clients {
  /** The host with this node's name. An unknown one gets the settings of the first host. */
  hostOf(name: string, address: string): SshHost
  /** The declared masters. */
  masters: readonly SshHost[]
  look(): Promise<SeenCluster>
}

export interface AccessOptions {
  home: Pick<Home, 'dir'>
  acceptNewHostKeys?: boolean
  /** Shared by all connections of one command. */
  silent?: SilentHosts
  /** For checks: what does not answer soon counts as down. */
  isImpatient?: boolean
}

const timeoutsMs = { patient: 10_000, impatient: 3_000 }

export function connectTo({ name, role: _, ...target }: HostSpec, options: AccessOptions): SshHost {
  const host = sshHost(name, target, {
    folder: join(options.home.dir, 'ssh'),
    acceptNewHostKeys: options.acceptNewHostKeys ?? false,
  })
  if (options.silent) host.run = options.silent(JSON.stringify(target), host.run)
  return host
}

export function openAccess(cluster: string, hosts: readonly HostSpec[], options: AccessOptions): Access {
  const { isImpatient = false } = options
  const hostOf = (name: string, address: string): SshHost =>
    connectTo(
      hosts.find((host) => host.name === name) ?? { ...hosts[0], name, address, role: 'node' },
      options,
    )
  const masters = mastersAmong(hosts).map(({ name, address }) => hostOf(name, address))
  const clients = openClients({
    cluster,
    masters,
    timeoutMs: timeoutsMs[isImpatient ? 'impatient' : 'patient'],
  })
  return {
    ...clients,
    hostOf,
    masters,
    look: () => lookAtCluster({ ...clients, hostOf, cluster, isImpatient }),
  }
}
