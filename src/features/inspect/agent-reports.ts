import { ownApiserver } from '../../core/plan/api-route.ts'
import { isFresh, type NodeReport } from '../../kube/api/node-report.ts'
import type { Facts } from './facts.ts'
import { type InspectionContext, type Route, routeTo } from './routes.ts'

/** Draws conclusions from what Holdfast's agents observe on their nodes. Pure. */

/** Drops stale reports. Current ones also show whether an endpoint that looks like Holdfast's is the user's own. */
export function withCurrentReports(facts: Facts, nowMs: number): Facts {
  const nodes = facts.nodes.map((node) =>
    node.report && !isFresh(node.report, nowMs) ? { ...node, report: undefined } : node,
  )
  const isUsers =
    nodes.some(({ report }) => report?.kubeletHost) && !nodes.some(({ report }) => report?.endpoint)
  return {
    ...facts,
    nodes,
    kubeadm: facts.kubeadm && isUsers ? { ...facts.kubeadm, hasHoldfastRoutes: false } : facts.kubeadm,
  }
}

const reportsOf = ({ nodes }: Pick<Facts, 'nodes'>): Map<string, NodeReport> =>
  new Map(nodes.flatMap(({ name, report }) => (report ? [[name, report] as const] : [])))

/**
 * Confirms the members that the pods show, if the agents beside all healthy ones report the same voters. Health still
 * comes from the pods, which are more current. A voter without a healthy pod only counts towards the cluster size.
 */
export function confirmedByAgents<Seen extends { voters: { node: string | undefined; works: boolean }[] }>(
  seen: Seen,
  nodes: Facts['nodes'],
): Seen {
  const reports = reportsOf({ nodes })
  const working = seen.voters.filter(({ works }) => works)
  const lists = working.map(({ node }) => reports.get(node ?? '')?.etcd)
  const ids = lists[0]?.voters ?? []
  const others = ids.filter((id) => !lists.some((list) => list?.member === id))
  const isAgreed = ids.length > 0 && lists.every((list) => list?.voters.join() === ids.join())
  if (!isAgreed || working.length + others.length !== ids.length) return seen
  const broken = seen.voters.filter(({ works }) => !works)
  const unnamed = others.map((id) => ({ name: `member ${id}`, node: undefined, works: false }))
  return {
    ...seen,
    voters: [...working, ...(broken.length === others.length ? broken : unnamed)],
    source: "the etcd pods, and the member list that Holdfast's agents report",
    isConfirmed: true,
  }
}

/** The API host in each kubelet's kubeconfig. The endpoint's address is replaced by its name, whose route is known. */
export const reportedKubeletHosts = (facts: Facts): [node: string, host: string][] =>
  [...reportsOf(facts)].flatMap(([node, { kubeletHost, endpoint }]): [string, string][] =>
    kubeletHost ? [[node, kubeletHost === endpoint?.address ? endpoint.name : kubeletHost]] : [],
  )

const remedy = 'Run `holdfast validate cluster`. Use three masters, and a load balancer other than `nginx`.'

/**
 * The endpoint name is in each node's /etc/hosts, so each node has its own route.
 * @returns the route from a node to a host, or undefined if no agent reports that host
 */
export function reportedRoutes(known: InspectionContext): (host: string, node: string) => Route | undefined {
  const { facts, layout, assumed } = known
  const reports = reportsOf(facts)
  const names = new Set([...reports.values()].map(({ endpoint }) => endpoint?.name))
  const gateways = [...reports].flatMap(([node, { gateway }]) => (gateway ? [{ ...gateway, node }] : []))
  const serving = layout.podsOf('kube-apiserver').flatMap(({ node, isReady }) => (isReady ? [node] : []))
  const mastersAt = (addresses: readonly string[], self: string): string[] =>
    serving.filter((node) =>
      addresses.some((one) => (one === ownApiserver ? self : layout.ownerOf(one)) === node),
    )
  const unknown = (evidence: string): Route => ({
    kind: 'unknown',
    evidence,
    suspects: layout.all,
    isAnywhere: true,
  })
  const through = (nodes: string[], evidence: string): Route =>
    nodes.length > 0
      ? { kind: 'nodes', nodes, evidence, remedy }
      : unknown('An agent reports no route to a ready apiserver')
  const unreported = unknown(
    "Some nodes have no current report from Holdfast's agent; see `holdfast validate cluster`",
  )

  function sharedRoute(address: string): Route | undefined {
    const carriers = gateways.filter((one) => one.address === address)
    const [first] = carriers
    if (first?.kind === 'nginx')
      return mastersAt(first.masters, first.node).length === serving.length
        ? through([first.node], 'nginx runs only there')
        : unknown(`nginx on ${first.node} does not forward to every master`)
    if (first?.kind !== 'vip') return undefined
    if (serving.some((node) => layout.isUp(node) && !reports.has(node))) return unreported
    // keepalived claims the VIP only while HAProxy reaches the local apiserver.
    const able = carriers.filter(({ node }) => reports.get(node)?.backends?.includes(ownApiserver))
    return through(
      serving.filter((node) => able.some((one) => one.node === node)),
      'keepalived serves the VIP there',
    )
  }

  function routeFrom(node: string, host: string): Route {
    // A node that is already down has no access to lose.
    if (!layout.isUp(node)) return { kind: 'balanced' }
    const { endpoint, backends = [ownApiserver] } = reports.get(node) ?? {}
    if (endpoint?.name !== host) return unreported
    return (
      sharedRoute(endpoint.address) ??
      (endpoint.isLocal
        ? through(mastersAt(backends, node), 'The node-local load balancer reaches no other apiserver')
        : routeTo(endpoint.address, [node], known))
    )
  }

  return (host, node) => {
    const route = names.has(host) ? routeFrom(node, host) : sharedRoute(host)
    return route?.kind === 'unknown' && assumed.includes(host) ? { kind: 'balanced' } : route
  }
}
