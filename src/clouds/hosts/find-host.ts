import { HoldfastError } from '../../base/errors.ts'
import type { ClusterSpec, HostSpec } from '../../spec/types.ts'

/**
 * Hosts of different clusters may have the same name. Pure.
 * @param inUse the clusters that the command works on. Only these count if several have the name.
 * @throws HoldfastError `machine-not-found`, also if the name remains ambiguous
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
  if (all.length === 0)
    throw new HoldfastError('machine-not-found', `There is no machine "${name}"`, { exitCode: 2 })
  const names = all.map(({ cluster }) => cluster.metadata.name).join(', ')
  throw new HoldfastError('machine-not-found', `Several clusters have a host "${name}": ${names}`, {
    remedy: 'Name one with --name or in HOLDFAST_CLUSTER.',
    exitCode: 2,
  })
}
