import { error, type Problem } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import { hostsAtOnce, mapLimit } from '../../../base/pool.ts'
import { apiRoute } from '../../../core/plan/api-route.ts'
import { forwardingTo } from '../../../core/plan/convert.ts'
import { type HostsCluster, hostPortOf } from '../../../core/plan/host-node.ts'
import { balancerProblems as declarationProblems } from '../../../spec/balancer.ts'
import { sharesNetwork } from '../../../spec/cidr.ts'
import { masterNames, poolAmong } from '../../../spec/host-roles.ts'
import type { ClusterSpec, CurrentHost } from '../../../spec/types.ts'
import { balancerError } from '../checks/balancer.ts'
import { gatewayUnit } from '../host/paths.ts'
import type { Access } from '../observe/access.ts'

export const remedyFor = (
  { kind, address }: NonNullable<ClusterSpec['spec']['balancer']>,
  { endpoint: { port }, nodes }: HostsCluster,
  wanted: readonly string[],
): string =>
  kind === 'external'
    ? `Forward TCP port ${port} of ${address} to port ${port} of ${forwardingTo(nodes, wanted)}, then try again.`
    : `See \`journalctl -u ${gatewayUnit}\` on ${kind === 'vip' ? 'the masters' : 'its host'}, then try again.`

/**
 * Checks the load balancer's address and hosts before anything changes. An external load balancer must route to the
 * cluster; for a new cluster that is checked later, before nodes use it.
 */
export async function balancerProblems(
  access: Access,
  { metadata, spec }: ClusterSpec<CurrentHost>,
  observed: HostsCluster | undefined,
): Promise<Problem[]> {
  const { balancer, hosts = [] } = spec
  const address = balancer?.address
  // An invalid spec has already been reported.
  if (!balancer || !address || declarationProblems(spec).length > 0) return []
  const wanted = masterNames(hosts)
  const problem = (message: string, remedy: string): Problem =>
    error('cluster.spec.balancer.address', message, remedy)
  if (balancer.kind === 'vip') {
    if (observed?.nodes.some(({ gateway }) => gateway?.address === address)) return []
    const pool = poolAmong(hosts)
    const found = pool.map((host) =>
      // An unreachable host is reported elsewhere.
      vipError(access.hostOf(host.name, host.address), address).catch(() => undefined),
    )
    const reasons = (await Promise.all(found)).flatMap((reason, index) =>
      reason ? [`${address} ${reason} ${pool[index]?.name}`] : [],
    )
    const isEndpoint = observed?.nodes.some(({ certificateNames }) => certificateNames.includes(address))
    const takeOver =
      ' To take over your own VIP, convert with `--balancer per-node` first, so that no node needs it. Then stop kube-vip or keepalived, and rerun this command.'
    return reasons
      .slice(0, 1)
      .map((reason) =>
        problem(reason, `Choose a free address in the masters' subnet.${isEndpoint ? takeOver : ''}`),
      )
  }
  if (!observed) return []
  const { nodes, endpoint } = observed
  const switching = nodes.filter(
    (node) =>
      !node.unreachable &&
      node.endpointAddress !== address &&
      apiRoute(node, nodes, wanted, balancer).address === address,
  )
  const asked = await mapLimit(switching, hostsAtOnce, async ({ name, address: own }) => {
    const reason = await balancerError(access, access.hostOf(name, own), address, endpoint.port)
    const message = `${name} cannot reach the API of ${metadata.name} at ${address}: ${reason}`
    return reason ? [problem(message, remedyFor(balancer, observed, wanted))] : []
  })
  return asked.flat()
}

/** New hosts join through the cluster's own endpoint, whose name may be only in the nodes' hosts files. */
export async function joinProblems(
  access: Access,
  { spec }: ClusterSpec,
  { endpoint }: HostsCluster,
  joining: readonly string[],
): Promise<Problem[]> {
  const { existing } = endpoint
  if (!existing) return []
  const hosts = (spec.hosts ?? []).filter(({ name }) => joining.includes(name))
  const asked = await mapLimit(hosts, hostsAtOnce, async ({ name, address }) => {
    const reason = await balancerError(access, access.hostOf(name, address), existing.host, existing.port)
    const remedy =
      'Give it the same DNS or /etc/hosts entry, routes and local load balancer as the other workers.'
    return reason
      ? [error(name, `${name} cannot reach the API at ${hostPortOf(endpoint)}: ${reason}`, remedy)]
      : []
  })
  return asked.flat()
}

/** A host that has the address answers ARP requests for it, even if a firewall drops everything else. */
const vipScript = `
ip -o -4 address | awk '{ print "own", $4 }'
timeout 1 bash -c '</dev/tcp/'"$1/9" 2>/dev/null
ip neighbour show "$1" | grep -q lladdr && echo taken
:`

/** Why this host cannot use the address as a VIP. The caller appends the host name. */
export async function vipError(host: Host, address: string): Promise<string | undefined> {
  const { stdout } = await host.run(['sh', '-c', vipScript, 'sh', address])
  const own = [...stdout.matchAll(/^own (\S+)$/gm)].map(([, range = '']) => range)
  if (own.some((range) => range.startsWith(`${address}/`))) return 'is already assigned to'
  if (!own.some((range) => sharesNetwork(address, range))) return 'is not in any subnet of'
  return stdout.includes('taken') ? 'is already used by another host, as seen from' : undefined
}
