import { join } from 'node:path'
import { HoldfastError, messageOf } from '../../common/errors.ts'
import { type SshHost, sshHost } from '../../hosts/ssh.ts'
import { mastersAmong } from '../../spec/master-groups.ts'
import type { HostSpec } from '../../spec/types.ts'
import type { Home } from '../../system/home.ts'
import { lookAtCluster, type SeenCluster } from './look.ts'
import type { SilentHosts } from './silent-hosts.ts'

export type SshSettings = Pick<HostSpec, 'user' | 'port' | 'identityFile' | 'jump'>

/** Connections to the hosts of one cluster. */
export interface Access {
  /** The host with this node's name. An unknown one gets the settings of the first host. */
  hostOf(name: string, address: string): SshHost
  /** Asks one master after the other until one answers. */
  atMaster<T>(ask: (host: SshHost, master: HostSpec) => Promise<T>): Promise<T>
  /** Looks at the cluster through one of its masters. */
  look(): Promise<SeenCluster>
  close(): Promise<void>
}

export interface AccessOptions {
  home: Pick<Home, 'dir'>
  acceptNewHostKeys?: boolean
  /** Shared by all connections of one command. */
  silent?: SilentHosts
}

export function openAccess(cluster: string, hosts: readonly HostSpec[], options: AccessOptions): Access {
  const open = new Map<string, SshHost>()
  const hostOf = (name: string, address: string): SshHost => {
    const known = open.get(name)
    if (known) return known
    const {
      name: _,
      role: _role,
      ...target
    } = hosts.find((host) => host.name === name) ?? {
      ...(hosts[0] ?? {}),
      address,
    }
    const made = sshHost(name, target, {
      folder: join(options.home.dir, 'ssh'),
      ...(options.acceptNewHostKeys ? { acceptNewHostKeys: true } : {}),
    })
    if (options.silent) made.run = options.silent(JSON.stringify(target), made.run)
    open.set(name, made)
    return made
  }
  async function atMaster<T>(ask: (host: SshHost, master: HostSpec) => Promise<T>): Promise<T> {
    const failures: string[] = []
    const masters = mastersAmong(hosts)
    for (const master of masters) {
      try {
        return await ask(hostOf(master.name, master.address), master)
      } catch (error) {
        if (masters.length === 1) throw error
        failures.push(`${master.name}: ${messageOf(error)}`)
      }
    }
    throw new HoldfastError('no-master', `No master of ${cluster} answers:\n${failures.join('\n')}`, {
      remedy: 'Start their hosts, or check `ssh` to them.',
    })
  }

  return {
    hostOf,
    atMaster,
    look: () => atMaster((via) => lookAtCluster({ via, hostOf, cluster })),
    async close() {
      await Promise.all([...open.values()].map((host) => host.close()))
    },
  }
}
