import { blocker, type Problem, warning } from '../../../base/errors.ts'
import { overlaps, tryRange } from '../../../spec/cidr.ts'
import type { ClusterSpec } from '../../../spec/types.ts'
import { freeRange } from '../../../spec/validate-ranges.ts'

/** The addresses that machines reach in and through their VPC. */
export interface VpcRanges {
  /** For messages. */
  name: string
  cidrs: readonly string[]
  /** Destinations of its routes, such as peered networks. */
  routes: readonly string[]
}

const fields = [
  { field: 'podCidr', title: 'the pod CIDR', spare: ['100.96.0.0/11', '172.24.0.0/16', '10.244.0.0/16'] },
  {
    field: 'serviceCidr',
    title: 'the Service CIDR',
    spare: ['100.64.0.0/13', '172.20.0.0/16', '10.96.0.0/12'],
  },
] as const

/** A route with a shorter prefix, such as 0.0.0.0/0, is an internet route. */
const shortestPrivatePrefix = 8

/**
 * Machines route the pod and Service CIDRs inside the cluster. Any other host in those CIDRs becomes unreachable,
 * including other masters, the load balancer and the resolver. Pure.
 * @param isCreated the CIDRs can no longer change, so overlaps are only warnings.
 */
export function overlapProblems(
  { networking }: ClusterSpec['spec'],
  vpc: VpcRanges,
  isCreated: boolean,
): Problem[] {
  const routes = vpc.routes.filter((route) => (tryRange(route)?.prefix ?? 0) >= shortestPrivatePrefix)
  const taken = [...vpc.cidrs, ...routes, networking.podCidr, networking.serviceCidr]
  return fields.flatMap(({ field, title, spare }) => {
    const [own, routed] = [vpc.cidrs, routes].map((all) =>
      all.find((cidr) => overlaps(cidr, networking[field])),
    )
    if (own === undefined && routed === undefined) return []
    const path = `cluster.spec.networking.${field}`
    const where = own ? `${own} in ${vpc.name}` : `the route from ${vpc.name} to ${routed}`
    const message = `${title} ${networking[field]} overlaps ${where}, so machines cannot reach hosts at those addresses`
    if (isCreated) return [warning(path, message, 'Changing the CIDR requires a new cluster.')]
    // A user-provided CNI plugin may allocate pod addresses from the VPC.
    const isFatal = own !== undefined && !(field === 'podCidr' && networking.kind === 'cni')
    return [
      (isFatal ? blocker : warning)(
        path,
        message,
        `Set ${field} to ${freeRange(spare, taken)}, for example.`,
      ),
    ]
  })
}
