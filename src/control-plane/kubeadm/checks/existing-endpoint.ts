import { type Problem, warning } from '../../../base/errors.ts'
import { type HostNode, hostPortOf } from '../../../core/plan/host-node.ts'
import { hostIn } from '../../../kube/kubeadm/static-pod.ts'
import { andList } from '../../../spec/nearest.ts'
import { addressesOf, type HostFacts } from '../host/facts.ts'
import { runningKubeVip } from '../manifests/kube-vip.ts'
import { isSameHost, urlOf } from '../observe/endpoint-choice.ts'
import type { ObservedCluster } from '../observe/observe.ts'

/** What an administrator must change so that the cluster's own endpoint works with other masters. Pure. */

type Observed = Pick<ObservedCluster, 'endpoint' | 'nodes' | 'facts'>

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

/** Holdfast cannot see a load balancer or DNS record outside the cluster, so a plan can only say what it needs. */
export function externalAdvice(observed: Observed, joining: readonly HostNode[]): Problem[] {
  const { endpoint, nodes, facts } = observed
  const { host } = endpoint.existing ?? {}
  const isOnHosts = [...facts.values()].some(
    (own) => own.vipDaemons.length > 0 && holdsEndpoint(observed, own),
  )
  const hasBackends = nodes.some((node) => node.member && backendsOf(observed, node).length > 0)
  const hasKubeVip = [...facts.values()].some((own) =>
    runningKubeVip(own).some(([, text]) => host && text.includes(host)),
  )
  const isDirect = endpoint.existing?.port === endpoint.port
  if (!host || hasKubeVip || (isOnHosts && (hasBackends || isDirect))) return []
  return joining.map(({ name, address }) =>
    warning(
      `nodes.${name}`,
      `Holdfast does not manage ${hostPortOf(endpoint)}, so it cannot add ${name} to it`,
      `Add ${address}:${endpoint.port} to that load balancer, with a health check on /readyz. A spare fails the check until it becomes a master.`,
    ),
  )
}

/** The addresses of the cluster's own endpoint. */
export const existingAddresses = ({ endpoint: { existing }, facts }: Observed): string[] =>
  existing
    ? [
        ...[...facts.values()].flatMap(({ servers, serverAddresses }) =>
          hostIn(servers['admin.conf']) === existing.host ? serverAddresses : [],
        ),
        existing.host,
      ]
    : []

const holdsEndpoint = (observed: Observed, own: HostFacts): boolean =>
  existingAddresses(observed).some((address) => addressesOf(own).includes(address))

interface Backend {
  /** The node that runs the load balancer. */
  host: string
  file: string
  line: string
  /** The word of the line with the address and port. */
  target: string
}

/** The lines in any node's HAProxy or nginx configuration that point at this node's apiserver. */
function backendsOf({ endpoint, facts }: Observed, { name, address, internalIp }: HostNode): Backend[] {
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
function missingDaemon(observed: Observed, { name, unreachable }: HostNode): Problem[] {
  const { endpoint, nodes, facts } = observed
  const runsIt = (node: string): boolean => facts.get(node)?.vipDaemons.includes('keepalived') ?? false
  const holder = nodes.find((node) => {
    const own = facts.get(node.name)
    return own && (node.member || node.isInPool) && runsIt(node.name) && holdsEndpoint(observed, own)
  })
  if (!holder || unreachable || runsIt(name)) return []
  const isDirect = endpoint.existing?.port === endpoint.port && !facts.get(holder.name)?.backends.length
  return [
    warning(
      `nodes.${name}`,
      `${name} does not run keepalived, so it cannot take over ${endpoint.existing?.host}`,
      isDirect
        ? `Set it up as on ${holder.name}, with a check that keeps the VIP away while the local apiserver is down.`
        : `Set up keepalived and the load balancer as on ${holder.name}, with the lowest priority. Add ${name} to any \`unicast_peer\` lists.`,
    ),
  ]
}

/** A node that joined before there was a load balancer may still use the first master. */
const bypassingKubelets = ({ endpoint, nodes, facts }: Observed): Problem[] =>
  nodes.flatMap(({ name, member }) => {
    const host = hostIn(facts.get(name)?.servers['kubelet.conf'])
    const used = nodes.find(
      (node) => (node.member || node.isInPool) && [node.address, node.name].includes(host),
    )
    if (!used || (member && used.name === name)) return []
    return warning(
      `nodes.${name}`,
      `kubelet on ${name} uses only the apiserver on ${used.name}`,
      `Set \`server: ${urlOf(endpoint)}\` in its /etc/kubernetes/kubelet.conf, and restart it.`,
    )
  })
