import { error, type Problem, warning } from '../../../base/errors.ts'
import { type HostNode, hostPortOf } from '../../../core/plan/host-node.ts'
import { andList } from '../../../spec/nearest.ts'
import {
  backendsOf,
  endpointGaps,
  existingAddresses,
  isDirect,
  type Observed,
  runsKeepalived,
  vipHolder,
} from '../checks/existing-endpoint.ts'
import { resolvedOn } from '../observe/endpoint-choice.ts'

/** Whether the cluster's own endpoint survives a change of masters, and later failovers. Pure. */

export interface MasterChange {
  /** The new masters and spares. */
  joining: readonly HostNode[]
  leaving: readonly HostNode[]
  /** The masters afterwards. */
  masters: readonly HostNode[]
}

export function existingEndpointProblems(
  observed: Observed,
  { joining, leaving, masters }: MasterChange,
): Problem[] {
  if (!observed.endpoint.existing) return []
  // Removing a master that is down cannot make things worse, so nothing blocks that repair.
  const demoted = leaving.filter(({ unreachable }) => !unreachable)
  const addsSpare = joining.some(({ isInPool, isPrepared }) => isInPool && !isPrepared)
  const standingBy = addsSpare ? observed.nodes.filter(({ isInPool }) => isInPool) : []
  return [
    ...endpointGaps(observed, joining),
    ...externalAdvice(
      observed,
      joining.filter(({ isPrepared }) => !isPrepared || leaving.length > 0),
    ),
    ...[...new Set([...demoted, ...standingBy])].flatMap((node) => withoutApiserver(observed, node)),
    ...lastServers(observed, demoted, masters),
  ]
}

/** Holdfast cannot see a load balancer, router or DNS record outside the cluster, so it can only say what they need. */
function externalAdvice(observed: Observed, joining: readonly HostNode[]): Problem[] {
  const { endpoint, nodes, facts } = observed
  const holder = vipHolder(observed, 'kube-vip') ?? vipHolder(observed, 'keepalived')
  const addresses = existingAddresses(observed)
  // A VIP on the loopback interface is announced with BGP instead of ARP.
  const usesBgp = facts
    .get(holder?.name ?? '')
    ?.interfaces.some(
      ({ device, network }) => device === 'lo' && addresses.includes(network.replace('/32', '')),
    )
  const isVisible =
    holder && (isDirect(observed, holder) || nodes.some((node) => backendsOf(observed, node).length > 0))
  if (isVisible && !usesBgp) return []
  return joining.map(({ name, address }) =>
    warning(
      `nodes.${name}`,
      `Holdfast does not manage ${hostPortOf(endpoint)}, so it cannot add ${name} to it`,
      usesBgp
        ? `Add ${address} as a BGP neighbor on your routers, and check that ${name} can use the masters' \`bgp_peers\`.`
        : `Add ${address}:${endpoint.port} to that load balancer, with a health check on /readyz. A spare fails the check until it becomes a master.`,
    ),
  )
}

/** What breaks while this host is up, but runs no apiserver. */
function withoutApiserver(observed: Observed, node: HostNode): Problem[] {
  const { endpoint, facts } = observed
  const [{ name, address }, own] = [node, facts.get(node.name)]
  if (!isDirect(observed, node)) return []
  if (resolvedOn(node, own, endpoint.existing?.host ?? '').join() === address)
    return [
      error(
        `nodes.${name}`,
        `on ${name}, ${hostPortOf(endpoint)} leads to the host itself, so it would have no API as a spare or worker`,
        'Point the endpoint at a load balancer, or add `--balancer per-node`.',
      ),
    ]
  if (!own?.hasUncheckedVip || !runsKeepalived(observed, node) || !vipHolder(observed, 'keepalived'))
    return []
  return [
    error(
      `nodes.${name}`,
      `keepalived on ${name} has no health check, so it could hold the VIP without an apiserver`,
      `Add a \`track_script\` without a weight that fails unless https://127.0.0.1:${endpoint.port}/readyz responds.`,
    ),
  ]
}

/** A load balancer must keep a backend, and a VIP a host. */
function lastServers(
  observed: Observed,
  demoted: readonly HostNode[],
  masters: readonly HostNode[],
): Problem[] {
  const filesOf = (some: readonly HostNode[]): string[] =>
    some.flatMap((node) => backendsOf(observed, node)).map(({ file, host }) => `${file} on ${host}`)
  const emptied = [...new Set(filesOf(demoted))].filter((file) => !filesOf(masters).includes(file))
  const holder = vipHolder(observed, 'keepalived')
  const losesVip =
    holder && demoted.includes(holder) && !masters.some((node) => runsKeepalived(observed, node))
  const names = andList(masters.map(({ name }) => name))
  return [
    ...emptied.map((file) => error('masters', `${file} would list no master`, `Add ${names} to it first.`)),
    ...(losesVip ? [error('masters', 'no master would run keepalived', `Set it up on ${names} first.`)] : []),
  ]
}
