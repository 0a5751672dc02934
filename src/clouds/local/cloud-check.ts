import type { Problem } from '../../base/errors.ts'
import type { Declaration } from '../../spec/types.ts'
import { type HostRoute, overlaps } from './network/routes.ts'

/**
 * Finds ranges of a declaration that overlap a route of this host. Pure.
 * @param own the cluster's own bridge, whose route is ignored.
 */
export function rangeProblems(
  { cluster }: Declaration,
  routes: readonly HostRoute[],
  own?: string,
): Problem[] {
  const { podCidr, serviceCidr, machineCidr } = cluster.spec.networking
  const ranges = Object.entries({ podCidr, serviceCidr, machineCidr })
  return ranges.flatMap(([name, cidr]): Problem[] => {
    const route = cidr && routes.find((other) => other.device !== own && overlaps(other.cidr, cidr))
    if (!route) return []
    return [
      {
        severity: 'error',
        path: `spec.networking.${name}`,
        message: `${cidr} overlaps the host's route ${route.cidr} (${route.device})`,
        remedy: 'Choose another range.',
      },
    ]
  })
}
