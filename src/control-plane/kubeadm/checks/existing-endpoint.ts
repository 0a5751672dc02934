import { type Problem, warning } from '../../../base/errors.ts'
import type { HostNode } from '../../../core/plan/host-node.ts'
import { andList } from '../../../spec/nearest.ts'
import { addressesOf } from '../host/facts.ts'
import { isSameHost, resolvedOn, urlOf } from '../observe/endpoint-choice.ts'
import type { ObservedCluster } from '../observe/observe.ts'

/** What an administrator must change so that the cluster's own endpoint works with other masters. Pure. */

export type Observed = Pick<ObservedCluster, 'endpoint' | 'nodes' | 'facts'>

/**
 * Gaps that the hosts show, until they are fixed.
 * @param candidates the hosts that are masters, or may become masters
 */
export function endpointGaps(observed: Observed, candidates: readonly HostNode[]): Problem[] {
  if (!observed.endpoint.existing) return []
  return [
    ...candidates.flatMap((node) => [...missingBackends(observed, node), ...missingDaemon(observed, node)]),
    ...bypassingKubelets(observed),
  ]
}

/** The addresses of the cluster's own endpoint. */
export const existingAddresses = ({ endpoint: { existing }, nodes, facts }: Observed): string[] =>
  existing
    ? [...nodes.flatMap((node) => resolvedOn(node, facts.get(node.name), existing.host)), existing.host]
    : []

/** The node that currently holds the endpoint's VIP, if it runs this daemon. */
export function vipHolder(observed: Observed, daemon: 'keepalived' | 'kube-vip'): HostNode | undefined {
  const addresses = existingAddresses(observed)
  return observed.nodes.find(({ name, address }) => {
    const own = observed.facts.get(name)
    return (
      own?.vipDaemons.includes(daemon) &&
      addressesOf(own).some((one) => one !== address && addresses.includes(one))
    )
  })
}

export const runsKeepalived = ({ facts }: Observed, { name }: HostNode): boolean =>
  facts.get(name)?.vipDaemons.includes('keepalived') ?? false

/** Whether connections to the endpoint's port on this node go to its own apiserver, and not to a load balancer. */
export const isDirect = ({ endpoint, facts }: Observed, { name }: HostNode): boolean =>
  endpoint.existing?.port === endpoint.port &&
  !facts.get(name)?.backends.some(({ line }) => line.includes(`:${endpoint.port}`))

interface Backend {
  /** The node that runs the load balancer. */
  host: string
  file: string
  line: string
  /** The word of the line with the address and port. */
  target: string
}

/** The lines in any node's HAProxy or nginx configuration that point at this node's apiserver. */
export function backendsOf(
  { endpoint, facts }: Observed,
  { name, address, internalIp }: HostNode,
): Backend[] {
  const isOwn = (word: string): boolean => {
    const [host = '', port] = word.split(':')
    return Number(port) === endpoint.port && ([address, internalIp].includes(host) || isSameHost(host, name))
  }
  return [...facts].flatMap(([host, { backends }]) =>
    backends.flatMap((backend) => {
      const target = backend.line.split(/[\s;]+/).find(isOwn)
      return target ? { ...backend, host, target } : []
    }),
  )
}

function missingBackends(observed: Observed, node: HostNode): Problem[] {
  const own = backendsOf(observed, node)
  const lacking = observed.nodes
    .flatMap((other) => (other.member ? backendsOf(observed, other) : []))
    .filter(({ host, file }) => !own.some((one) => one.host === host && one.file === file))
  return [...Map.groupBy(lacking, ({ file }) => file)].map(([file, backends]) => {
    const [before = '', after = ''] = backends[0]?.line.split(backends[0].target) ?? []
    // HAProxy names each server, and nginx does not.
    const label = before.trim() === 'server' ? '' : `${node.name} `
    return warning(
      `nodes.${node.name}`,
      `${file} on ${andList([...new Set(backends.map(({ host }) => host))])} does not list ${node.name}, so it gets no requests as a master`,
      `Add \`server ${label}${node.address}:${observed.endpoint.port}${after}\` next to the other masters, and reload the load balancer.`,
    )
  })
}

/** keepalived has per-host priorities and peers, so its configuration is not copied. */
function missingDaemon(observed: Observed, node: HostNode): Problem[] {
  const [{ endpoint }, { name, unreachable }] = [observed, node]
  const holder = vipHolder(observed, 'keepalived')
  if (!holder || !(holder.member ?? holder.isInPool) || unreachable || runsKeepalived(observed, node))
    return []
  return [
    warning(
      `nodes.${name}`,
      `${name} does not run keepalived, so it cannot take over ${endpoint.existing?.host}`,
      isDirect(observed, holder)
        ? `Set it up as on ${holder.name}, with a check that keeps the VIP away while the local apiserver is down.`
        : `Set up keepalived and the load balancer as on ${holder.name}, with the lowest priority. Add ${name} to any \`unicast_peer\` lists.`,
    ),
  ]
}

/** A node that joined before there was a load balancer may still use the first master. */
const bypassingKubelets = ({ endpoint, nodes, facts }: Observed): Problem[] =>
  nodes.flatMap((node) => {
    const { name, member } = node
    const server = URL.parse(facts.get(name)?.servers['kubelet.conf'] ?? '')
    const [first = server?.hostname ?? '', other] = resolvedOn(node, facts.get(name), server?.hostname ?? '')
    const used = nodes.find((one) => (one.member ?? one.isInPool) && [one.address, one.name].includes(first))
    if (!used || other || (used === node && (member || Number(server?.port) !== endpoint.port))) return []
    return warning(
      `nodes.${name}`,
      `kubelet on ${name} uses only the apiserver on ${used.name}`,
      `Make sure that its /etc/kubernetes/kubelet.conf uses ${urlOf(endpoint)}, and that this resolves to the load balancer.`,
    )
  })
