import { sharedAddress } from '../../spec/balancer.ts'
import type { BalancerSpec } from '../../spec/types.ts'
import { type Gateway, type HostNode, type HostsCluster, hasTraces, isMaster, isSpare } from './host-node.ts'

const loopback = '127.0.0.1'

/** How a node reaches the API, and what runs there for that. */
export interface ApiRoute {
  /** What the endpoint name resolves to in its hosts file. */
  address: string
  /** The targets of its own load balancer. Empty if it has none. */
  targets: readonly string[]
  /** How it serves the API to other nodes. */
  gateway?: Gateway
  /** Outside clients bypass its load balancer. */
  skipsRedirect?: true
}

/** A master's load balancer reaches the local apiserver here, because it listens on the host's main address itself. */
export const ownApiserver = '127.0.0.2'

/**
 * By default, every node has its own load balancer, so there is no single point of failure.
 *
 * Masters always have one to avoid a deadlock: the local apiserver is down while etcd restarts, and kubelet would wait
 * for it before starting etcd. A worker that is being promoted uses another master directly, because its apiserver
 * needs the load balancer's port. Spares are listed as targets too, so a failover needs no reconfiguration: health
 * checks find the masters.
 */
export function apiRoute(
  node: HostNode,
  nodes: readonly HostNode[],
  wanted: readonly string[],
  balancer?: BalancerSpec,
): ApiRoute {
  const serving = nodes.filter((other) => isMaster(other) && !other.unreachable)
  const staying = serving.filter(({ name }) => wanted.includes(name))
  const shared = sharedAddress(balancer, nodes)
  const pool = nodes.filter(({ isInPool }) => isInPool)
  const listed = pool.length > 0 ? pool : staying
  const keepsPortFree = node.isInPool && (isSpare(node, wanted) || node.targets.includes(ownApiserver))
  if ((isMaster(node) && wanted.includes(node.name)) || keepsPortFree) {
    const others = listed.filter(({ name }) => name !== node.name).map(({ address }) => address)
    return {
      address: node.address,
      targets: [ownApiserver, ...others].sort(),
      ...(balancer?.redirect === false && { skipsRedirect: true }),
      ...(balancer?.kind === 'vip' && shared
        ? { gateway: { kind: 'vip', address: shared, masters: others.sort() } }
        : {}),
    }
  }
  const [next] = staying.length > 0 ? staying : serving
  if (wanted.includes(node.name) || hasTraces(node))
    return { address: next?.address ?? loopback, targets: [] }
  const masters = listed.map(({ address }) => address).sort()
  if (!shared) return { address: loopback, targets: masters }
  const isGateway = balancer?.kind === 'nginx' && node.address === shared
  return {
    address: shared,
    targets: [],
    ...(isGateway ? { gateway: { kind: 'nginx', address: shared, masters } } : {}),
  }
}

const gatewayText = (gateway: Gateway | undefined): string =>
  gateway ? [gateway.kind, gateway.address, ...gateway.masters].join() : ''

export const hasRoute = (node: HostNode, { address, targets, gateway, skipsRedirect }: ApiRoute): boolean =>
  node.skipsRedirect === skipsRedirect &&
  node.endpointAddress === address &&
  node.targets.join() === targets.join() &&
  gatewayText(node.gateway) === gatewayText(gateway)

/** The order in which nodes change: existing gateways, new gateways, ordinary nodes, and finally retired gateways. */
export const turns = [0, 1, 2, 3] as const

export function turnOf(node: HostNode, route: ApiRoute): (typeof turns)[number] {
  if (route.gateway) return node.gateway ? 0 : 1
  return node.gateway ? 3 : 2
}

/** Names that every apiserver's certificate needs, because Holdfast routes clients to any of them by any address. */
export const certificateNames = (
  { endpoint, nodes }: Pick<HostsCluster, 'endpoint' | 'nodes'>,
  wanted: readonly string[],
  balancer?: BalancerSpec,
): readonly string[] =>
  endpoint.existing
    ? []
    : [
        endpoint.name,
        loopback,
        ...nodes
          .filter(({ name, member, isInPool }) => wanted.includes(name) || member || isInPool)
          .map(({ address }) => address),
        ...[sharedAddress(balancer, nodes)].filter((address) => address !== undefined),
      ]

/**
 * The SANs of a new certificate: the required names, plus all those in the masters' current certificates. kubeadm's
 * configuration does not list those of the endpoint or of the master itself, and clients may use any of them.
 */
export const namesToCertify = (
  cluster: Pick<HostsCluster, 'endpoint' | 'nodes'>,
  wanted: readonly string[],
  balancer?: BalancerSpec,
): string[] => [
  ...new Set([
    ...certificateNames(cluster, wanted, balancer),
    ...cluster.nodes
      .filter(isMaster)
      .flatMap((master) => master.certificateNames.map((name) => name.toLowerCase()))
      .filter((name) => !/^kubernetes(\.default(\.svc)?)?$/.test(name)),
  ]),
]
