import { basename } from 'node:path'
import { type Endpoint, type HostNode, hostPortOf } from '../../../core/plan/host-node.ts'
import {
  type ClusterConfiguration,
  endpointIn,
  isConfiguredForHa,
} from '../../../kube/kubeadm/cluster-configuration.ts'
import { hostIn } from '../../../kube/kubeadm/static-pod.ts'
import type { HostFacts } from '../host/facts.ts'
import { entriesFor } from '../host/hosts-file.ts'
import { endpointFile } from '../host/paths.ts'

export const endpointName = (cluster: string): string => `api.${cluster}.internal`

/** Whether Holdfast generated the name. Only the nodes' hosts files resolve such a name. */
export const isOwnName = (name: string): boolean => /^api\..+\.internal$/.test(name)

export const urlOf = (endpoint: Endpoint): string => `https://${hostPortOf(endpoint)}`

/** The addresses of a host name, if the node's kubeconfig uses it. Loopback counts as the node's own address. */
export const resolvedOn = ({ address }: HostNode, own: HostFacts | undefined, host: string): string[] =>
  own && hostIn(own.servers['admin.conf'] ?? own.servers['kubelet.conf']) === host.toLowerCase()
    ? own.serverAddresses.map((one) => (one.startsWith('127.') ? address : one))
    : []

/**
 * The endpoint of a cluster that was already highly available: it has several masters behind an address that is not
 * any one master's. Undefined once Holdfast routes the API on any node. Pure.
 */
export function existingEndpoint(
  cluster: string,
  configuration: ClusterConfiguration,
  endpoint: Endpoint,
  nodes: readonly HostNode[],
  facts: ReadonlyMap<string, HostFacts>,
): Endpoint['existing'] {
  const existing = endpointIn(configuration, endpoint.port)
  const isRouted = [...facts.values()].some(
    ({ files, balancer }) => balancer !== undefined || files.includes(basename(endpointFile)),
  )
  if (isRouted || ['', endpointName(cluster)].includes(existing.host)) return undefined
  // After a recovery, lost masters have only their taint.
  const masters = nodes.filter(({ member, isTainted, unreachable }) => member ?? (isTainted && unreachable))
  const resolved = masters.flatMap((node) => resolvedOn(node, facts.get(node.name), existing.host))
  const addresses = resolved.length > 0 ? resolved : [existing.host]
  const isOneMaster = masters.some(({ name, address, internalIp }) => {
    // kubelet may report a VIP that its host held when it started.
    const own = facts.get(name)?.vipDaemons.length ? [address] : [address, internalIp]
    return isSameHost(name, existing.host) || addresses.every((one) => own.includes(one))
  })
  // Only a cluster that kept its endpoint is guarded without being routed. That outlasts a recovery or a DNS change.
  const isGuarded = nodes.some((node) => node.isGuarded)
  const isKept = isOneMaster
    ? isGuarded && isConfiguredForHa(configuration, { ...endpoint, existing })
    : isGuarded || masters.length > 1
  return isKept ? existing : undefined
}

/**
 * The name that nodes use for the API. On each node it will resolve to a load balancer on the apiserver port. So the
 * existing name is kept only if it has that port and is used only for the API. Clients can keep using it either way,
 * because it stays in the certificates. Pure.
 */
export function chooseEndpoint(
  cluster: string,
  configuration: ClusterConfiguration,
  port: number,
  nodes: readonly string[],
  facts: ReadonlyMap<string, Pick<HostFacts, 'hostname' | 'hostsFile'>>,
): Endpoint {
  const { host: name, port: given } = endpointIn(configuration, port)
  const isName = /[a-z]/i.test(name) && !name.includes(':') && given === port
  const hostnames = ['localhost', ...nodes, ...[...facts.values()].map(({ hostname }) => hostname)]
  const meansMore =
    hostnames.some((hostname) => isSameHost(hostname, name)) ||
    [...facts.values()].some(({ hostsFile }) =>
      entriesFor(hostsFile, name).some(({ names }) => names.length > 1),
    )
  const isKept = isName && (!meansMore || isOwnName(name) || isConfiguredForHa(configuration, { name, port }))
  return { name: isKept ? name : endpointName(cluster), port }
}

/** `master` and `master.example.com` are the same host. */
export function isSameHost(one: string, other: string): boolean {
  const [a, b] = [one.toLowerCase(), other.toLowerCase()]
  return a === b || a.startsWith(`${b}.`) || b.startsWith(`${a}.`)
}
