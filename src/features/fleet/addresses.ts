import { isIPv4 } from 'node:net'
import type { Node, Service } from '../../kube/api/objects.ts'
import type { Backend } from '../../kube/balancer/fleet-balancer.ts'
import type { Exposed, Fleet } from './records.ts'
import type { FleetBalancerKind } from './traits.ts'

/** The fleet-wide address of an exposed Service, and its backends. Pure. */

type Door = Pick<Fleet, 'name' | 'address' | 'dns'>

export const balancerKindOf = ({ address, dns }: Door): FleetBalancerKind =>
  dns ? 'dns' : address ? 'address' : 'loopback'

/** All of a fleet's DNS records are under this domain. */
export const domainOf = ({ name, dns }: Door): string => `${name}.${dns?.zone}`

export const hostOf = (fleet: Door, { service, namespace }: Exposed): string =>
  fleet.dns ? `${service}.${namespace}.${domainOf(fleet)}` : (fleet.address ?? '127.0.0.1')

export const addressOf = (fleet: Door, exposed: Exposed): string =>
  `${hostOf(fleet, exposed)}:${exposed.frontPort}`

/**
 * How long a new instance has to be ready before clients reach it. HAProxy needs a second. On AWS, three delays add up:
 * the load balancer's health checks, Route 53, and the one-minute TTL.
 */
export const settlingMs = ({ dns }: Door): number => (dns ? 180_000 : 3_000)

/** The member's own load balancer. */
export function balancerBackends(member: string, { status }: Service, kind: FleetBalancerKind): Backend[] {
  const { ip = '', hostname } = status?.loadBalancer?.ingress?.[0] ?? {}
  const address = kind === 'dns' ? hostname?.toLowerCase() : isIPv4(ip) && ip
  return address ? [{ member, address }] : []
}

/** Any node forwards a connection, unless `externalTrafficPolicy` is `Local`. */
const maxNodes = { any: 5, local: 64 }

/**
 * Masters come first, because they change least often.
 * @param pool the declared masters and spares. All of them are used, so that a failover changes no backend.
 */
export function nodeBackends(
  member: string,
  { spec }: Service,
  wanted: number,
  nodes: readonly Node[],
  pool: readonly string[] = [],
): Backend[] {
  const port = spec?.ports?.find(
    ({ port, protocol = 'TCP' }) => port === wanted && protocol === 'TCP',
  )?.nodePort
  if (!port) return []
  const isFirst = ({ metadata }: Node): boolean =>
    pool.includes(metadata?.name ?? '') ||
    metadata?.labels?.['node-role.kubernetes.io/control-plane'] !== undefined
  const rank = (node: Node): string => `${isFirst(node) ? 0 : 1}${node.metadata?.name}`
  return nodes
    .toSorted((one, other) => (rank(one) < rank(other) ? -1 : 1))
    .flatMap(
      ({ status }) =>
        status?.addresses?.find(({ type, address }) => type === 'InternalIP' && isIPv4(address)) ?? [],
    )
    .slice(0, spec?.externalTrafficPolicy === 'Local' ? maxNodes.local : Math.max(maxNodes.any, pool.length))
    .map(({ address }) => ({ member, address, port }))
}
