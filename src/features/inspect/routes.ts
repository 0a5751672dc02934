import { type Facts, isLoopback } from './facts.ts'
import { someOf, type UnverifiedDependency } from './finding.ts'
import type { Layout } from './layout.ts'

/** What a route to the API depends on. */
export type Route =
  | { kind: 'balanced' }
  /** Available as long as one of these nodes is up. */
  | { kind: 'nodes'; nodes: string[]; evidence?: string; remedy?: string }
  | ({ kind: 'unknown'; evidence: string } & Pick<UnverifiedDependency, 'suspects' | 'isAnywhere'>)

export interface InspectionContext {
  facts: Facts
  layout: Layout
  /** Hosts passed to `--assume-ha`. */
  assumed: readonly string[]
}

const balanced: Route = { kind: 'balanced' }

/** Where `host` routes to for clients on the nodes in `users`. Pure. */
export function routeTo(host: string, users: readonly string[], known: InspectionContext): Route {
  const { facts, layout, assumed } = known
  if (facts.serviceAddresses.includes(host) || /^kubernetes\.default(\.svc(\..*)?)?$/.test(host))
    return balanced
  const carriers = facts.vips
    .filter(({ address, isReady }) => isReady && address === host)
    .map(({ node }) => node)
  if (carriers.length > 0)
    return { kind: 'nodes', nodes: carriers, evidence: 'kube-vip serves the VIP there' }
  const isEndpoint = host === facts.kubeadm?.endpoint
  if (isEndpoint && facts.kubeadm?.hasHoldfastRoutes)
    return assumed.includes(host) ? balanced : holdfastRoute(host, known)
  if (layout.distribution === 'kops' && host.startsWith('api.internal.')) return balanced
  if (layout.distribution === 'OpenShift' && host.startsWith('api-int.')) return balanced
  const owner = layout.ownerOf(host)
  if (owner) return { kind: 'nodes', nodes: [owner] }
  if (assumed.includes(host) || layout.isManaged || (layout.distribution === 'Holdfast' && isEndpoint))
    return balanced
  if (isLoopback(host)) return localRoute(users, layout)
  const addresses = facts.resolved.get(host) ?? []
  const routes = addresses.map((address) => routeTo(address, users, known))
  const dns = `On this workstation, ${host} resolves to ${someOf(addresses)}`
  if (routes.length > 0 && routes.every((route) => route.kind === 'nodes'))
    return { kind: 'nodes', nodes: routes.flatMap(({ nodes }) => nodes), evidence: dns }
  const evidence = `${addresses.length > 0 ? `${dns}. ` : ''}No node reports this address. It may be a load balancer, or one machine's secondary address`
  // The endpoint of a control plane outside the cluster exists before any node joins.
  const suspects = layout.possibleMasters.length > 0 ? layout.all : []
  return { kind: 'unknown', evidence, suspects, isAnywhere: true }
}

/** Loopback is the local apiserver on a master. On a worker it is a proxy, which only some distributions update. */
function localRoute(users: readonly string[], layout: Layout): Route {
  if (['k3s', 'RKE2', 'Talos'].includes(layout.distribution ?? '')) return balanced
  const served = new Set(
    [...layout.podsOf('balancer'), ...layout.podsOf('kube-apiserver')].map(({ node }) => node),
  )
  const others = users.filter((node) => !served.has(node))
  if (others.length === 0) return balanced
  const evidence = `A proxy on ${someOf(others)} must be listening there, but its backends are unknown`
  return { kind: 'unknown', evidence, suspects: layout.masters, isAnywhere: layout.masters.length === 0 }
}

/**
 * On existing hosts, /etc/hosts maps the endpoint name to a node-local or a shared load balancer; the API does not show
 * which. A shared one's address is always in the apiserver certificate, but so are those of spares and old masters.
 */
function holdfastRoute(host: string, { facts, layout, assumed }: InspectionContext): Route {
  const certificate = facts.servingCertificate
  if (!certificate?.dnsNames.includes(host)) {
    const evidence = "This name is set in the nodes' hosts files, and a proxy hides the apiserver certificate"
    return { kind: 'unknown', evidence, suspects: layout.all, isAnywhere: true }
  }
  const shared = certificate.ipAddresses.filter(
    (address) =>
      !isLoopback(address) &&
      ![...facts.serviceAddresses, ...assumed].includes(address) &&
      !layout.isMaster(layout.ownerOf(address) ?? ''),
  )
  if (shared.length === 0) return balanced
  const owners = shared.flatMap((address) => layout.ownerOf(address) ?? [])
  const isAnywhere = owners.length < shared.length
  const names = shared.map((address) => layout.ownerOf(address) ?? address)
  return {
    kind: 'unknown',
    evidence: `Holdfast's load balancer runs on each node or at ${someOf(names)}; see \`balancer\` in the cluster spec. Only nginx is a single point of failure`,
    suspects: isAnywhere ? layout.all : owners,
    isAnywhere,
  }
}
