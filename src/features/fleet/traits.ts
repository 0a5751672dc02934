import { runsOnThisHost } from '../../clouds/registry.ts'
import { sharedAddress } from '../../spec/balancer.ts'
import { mastersAmong } from '../../spec/host-roles.ts'
import type { ClusterSpec, HostSpec } from '../../spec/types.ts'

/** The kind of fleet load balancer: HAProxy on this host, HAProxy and keepalived on existing hosts, or Route 53. */
export type FleetBalancerKind = 'loopback' | 'address' | 'dns'

/** What a fleet has to know about where a cluster runs. */
export interface FleetTraits {
  /** It is reachable only from this host. */
  isLocal: boolean
  /** Its machines can open outbound connections. */
  hasEgress: boolean
  /** The kinds of fleet load balancer that can route to its Services. */
  doors: readonly FleetBalancerKind[]
  /** Empty unless they are existing hosts. A spare may have replaced one. */
  declaredMasters: readonly HostSpec[]
  declaredSpares: readonly HostSpec[]
  /** The control plane endpoint of those masters, which survives the loss of one. */
  sharedAddress?: string
}

/** For an external cluster, which is known only by its kubeconfig. */
export const externalTraits: FleetTraits = {
  isLocal: false,
  hasEgress: true,
  doors: ['loopback', 'address', 'dns'],
  declaredMasters: [],
  declaredSpares: [],
}

/** Pure. */
export function fleetTraits(spec: ClusterSpec['spec']): FleetTraits {
  const { egress, hosts = [], balancer } = spec
  const isLocal = runsOnThisHost(spec)
  return {
    isLocal,
    hasEgress: !isLocal || egress === 'nat',
    doors: spec.cloud === 'aws' ? ['dns'] : spec.cloud === 'hosts' ? ['loopback', 'address'] : ['loopback'],
    declaredMasters: mastersAmong(hosts),
    declaredSpares: hosts.filter(({ role }) => role === 'spare'),
    sharedAddress: sharedAddress(balancer, hosts),
  }
}

/** The hosts that can be masters. No failover changes them. */
export const declaredPool = (traits: FleetTraits | undefined): HostSpec[] =>
  traits ? [...traits.declaredMasters, ...traits.declaredSpares] : []

/**
 * The hosts that may hold a fleet's VIP, best first: two masters of each member, and the spares that can replace them.
 * The members take turns. Pure.
 */
export function vipCandidates(
  members: readonly string[],
  traits: ReadonlyMap<string, FleetTraits>,
): { member: string; host: HostSpec }[] {
  const ranked = members.flatMap((member) => {
    const { declaredMasters = [], declaredSpares = [] } = traits.get(member) ?? {}
    return [
      ...declaredMasters.slice(0, 2).map((host, rank) => ({ member, host, rank })),
      ...declaredSpares.map((host, at) => ({ member, host, rank: 2 + at })),
    ]
  })
  return ranked.sort((one, other) => one.rank - other.rank).map(({ member, host }) => ({ member, host }))
}
