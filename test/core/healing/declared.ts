import { withHosts } from '../../../src/spec/change.ts'
import { clusterWithDefaults } from '../../../src/spec/defaults.ts'
import type { ClusterSpec, Declaration, HostSpec } from '../../../src/spec/types.ts'

/** The hosts a to e at 10.0.0.1 to 10.0.0.5. @param roles `abc+d` has the masters a, b and c, and the spare d */
export function declarationWith(roles: string, more: Partial<ClusterSpec['spec']> = {}): Declaration {
  const [masters = '', spares = ''] = roles.split('+')
  const hosts = [...'abcde'].map(
    (name, at): HostSpec => ({
      name,
      address: `10.0.0.${at + 1}`,
      role: masters.includes(name) ? 'master' : spares.includes(name) ? 'spare' : 'node',
    }),
  )
  const cluster = clusterWithDefaults({
    apiVersion: 'holdfast.dev/v1',
    kind: 'Cluster',
    metadata: { name: 'shop' },
    spec: { cloud: 'hosts', hosts, ...more },
  })
  return withHosts({ cluster, groups: [] }, hosts)
}

export const rolesIn = (hosts: readonly HostSpec[]): string =>
  ['master', 'spare']
    .map((role) => hosts.flatMap((host) => (host.role === role ? host.name : [])).join(''))
    .filter(Boolean)
    .join('+')
