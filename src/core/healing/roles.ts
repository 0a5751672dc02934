import type { CurrentHost, HostSpec } from '../../spec/types.ts'
import type { HostNode } from '../plan/host-node.ts'

/**
 * The declared hosts with their current roles. The spec sets the pool of masters and spares, and the number of masters.
 * etcd membership determines which hosts those are, so that a plan never reverts a failover.
 */
export function withCurrentRoles(
  hosts: readonly HostSpec[],
  nodes: readonly Pick<HostNode, 'name' | 'member' | 'unreachable'>[],
): CurrentHost[] {
  const rank = ({ name, role }: HostSpec): number => {
    const { member, unreachable } = nodes.find((node) => node.name === name) ?? {}
    const claim = member === 'voter' ? 0 : member ? 1 : unreachable ? 3 : 2
    return 2 * claim + Number(role === 'spare')
  }
  const masters = hosts
    .filter(({ role }) => role !== 'node')
    .sort((one, other) => rank(one) - rank(other))
    .slice(0, hosts.filter(({ role }) => role === 'master').length)
  return hosts.map((host) =>
    host.role === 'node' ? host : { ...host, role: masters.includes(host) ? 'master' : 'spare' },
  ) as CurrentHost[]
}
