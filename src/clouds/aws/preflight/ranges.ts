import { blocker, type Problem, warning } from '../../../base/errors.ts'
import { overlap, tryRange } from '../../../spec/cidr.ts'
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
  { field: 'podCidr', title: "the pods' range", spare: ['100.96.0.0/11', '172.24.0.0/16', '10.244.0.0/16'] },
  {
    field: 'serviceCidr',
    title: "the services' range",
    spare: ['100.64.0.0/13', '172.20.0.0/16', '10.96.0.0/12'],
  },
] as const

/** Routes that are shorter, such as 0.0.0.0/0, lead to the internet. */
const shortestPrivatePrefix = 8

/**
 * Machines route the ranges of pods and Services inside the cluster, so they cannot reach other hosts with such
 * addresses: other masters, the load balancer or the resolver. Pure.
 * @param isCreated the ranges cannot change any more, so they block nothing.
 */
export function overlapProblems(
  { networking }: ClusterSpec['spec'],
  vpc: VpcRanges,
  isCreated: boolean,
): Problem[] {
  const routes = vpc.routes.filter((route) => (tryRange(route)?.prefix ?? 0) >= shortestPrivatePrefix)
  const taken = [...vpc.cidrs, ...routes, networking.podCidr, networking.serviceCidr]
  return fields.flatMap(({ field, title, spare }) => {
    const range = tryRange(networking[field])
    const overlaps = (cidr: string): boolean => {
      const other = tryRange(cidr)
      return range !== undefined && other !== undefined && overlap(range, other)
    }
    const [own, routed] = [vpc.cidrs.find(overlaps), routes.find(overlaps)]
    if (own === undefined && routed === undefined) return []
    const path = `cluster.spec.networking.${field}`
    const where = own ? `${own} of ${vpc.name}` : `the route of ${vpc.name} to ${routed}`
    const message = `${title} ${networking[field]} overlaps ${where}, so machines cannot reach hosts with such addresses`
    if (isCreated) return [warning(path, message, 'Only a new cluster can have another range.')]
    // A pod network of the user's may take its addresses from the VPC.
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
