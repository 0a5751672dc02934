import type { ApiSetting } from '../../kube/kubeadm/pod-clients.ts'
import { orList } from '../../spec/nearest.ts'
import { accessOf, installerOf } from './advice.ts'
import { reportedKubeletHosts, reportedRoutes } from './agent-reports.ts'
import { isLoopback } from './facts.ts'
import { anyRemains, type Dependency, someOf } from './finding.ts'
import { type InspectionContext, type Route, routeTo } from './routes.ts'

/** An API client and the nodes on which it has the same setting. */
interface EndpointUse extends ApiSetting {
  name: string
  nodes: string[]
  /** How to change the setting. */
  remedy: string
  /** The route to each host, where the nodes' agents report it. */
  reported?: (Route | undefined)[]
}

/** kubelets, kube-proxy, the pod network and CoreDNS must still reach the API from the surviving nodes. Pure. */
export function clientDependencies(known: InspectionContext): Dependency[] {
  const { facts, layout } = known
  const kubelets = kubeletsOf(known)
  const uses = facts.clients.flatMap(({ name, nodes, settings }) =>
    settings.map((setting): EndpointUse => ({ ...setting, name, nodes, remedy: remedyFor(setting, known) })),
  )
  const hidden = facts.clients.flatMap(({ name, nodes, hidden: why }): Dependency[] =>
    why === undefined || layout.isManaged || layout.distribution === 'OpenShift'
      ? []
      : [
          {
            check: 'api-endpoint',
            title: `Cannot determine how ${name} ${onNodes(nodes, known)} reaches the API`,
            evidence: [why],
            remedy:
              "Check that it uses a load balancer and not one master's address. Restart its pods after a change.",
            name: name.replace(/.*\//, ''),
            ...(why.endsWith('not in the dump') && facts.gaps.length > 0 && { partOf: 'access' }),
            suspects: layout.all,
          },
        ],
  )
  const merged = [
    ...Map.groupBy([...kubelets.uses, ...uses], ({ name, hosts }) => `${name} ${hosts}`).values(),
  ].map(
    (same): EndpointUse => ({
      ...(same[0] as EndpointUse),
      where: someOf(same.map(({ where }) => where)),
      nodes: [...new Set(same.flatMap(({ nodes }) => nodes))],
    }),
  )
  const routeOf = reportedRoutes(known)
  const routed = merged.flatMap((use) => {
    const from = (node = '') => use.hosts.map((host) => routeOf(host, node))
    const groups = Map.groupBy(use.nodes, (node) => JSON.stringify(from(node)))
    return [...groups.values()].map((nodes) => ({ ...use, nodes, reported: from(nodes[0]) }))
  })
  const byHosts = Map.groupBy(routed, ({ hosts, reported }) => JSON.stringify([hosts, reported]))
  return [
    ...[...byHosts.values()].flatMap((some) => dependenciesOf(some, known)),
    ...kubelets.doubts,
    ...hidden,
  ]
}

const convert = ({ facts, layout }: InspectionContext): string =>
  installerOf(facts, layout) === 'kubeadm' ? ' (`holdfast host convert` does that)' : ''

const remedyFor = ({ where }: ApiSetting, known: InspectionContext): string =>
  where === 'the ConfigMap kube-proxy'
    ? `Point \`server\` in ${where} at a load balancer, and restart the pods${convert(known)}.`
    : `Point ${where} at a load balancer, and restart the pods.`

const onNodes = (nodes: readonly string[], { layout }: InspectionContext): string =>
  nodes.length > 1 && nodes.length === layout.all.length
    ? `on all ${nodes.length} nodes`
    : `on ${someOf(nodes)}`

/** @param uses all share the same hosts, so an unknown route is reported only once. */
function dependenciesOf(uses: readonly EndpointUse[], known: InspectionContext): Dependency[] {
  const hosts = uses[0]?.hosts ?? []
  const users = uses.flatMap(({ nodes }) => nodes)
  const routes = hosts.map((host, at) => uses[0]?.reported?.[at] ?? routeTo(host, users, known))
  if (routes.some(({ kind }) => kind === 'balanced')) return []
  const unknown = routes.find((route) => route.kind === 'unknown')
  if (unknown)
    return [
      {
        ...unknown,
        check: 'api-endpoint',
        title: `Cannot determine what is behind ${orList(hosts)}`,
        evidence: [
          `${someOf(uses.map(({ name }) => name))} ${uses.length > 1 ? 'reach' : 'reaches'} the API at this address`,
          unknown.evidence,
        ],
        remedy: `Check that it routes to all masters and survives the loss of any machine or zone. Then add --assume-ha ${hosts[0]}.`,
      },
    ]
  const direct = routes.filter((route) => route.kind === 'nodes')
  const targets = direct.flatMap(({ nodes }) => nodes)
  const isReached = anyRemains(targets.filter(known.layout.isUp))
  return uses.map(({ name, nodes, where, remedy }) => ({
    check: 'api-endpoint',
    title: `${name} ${onNodes(nodes, known)} reaches the API only through ${someOf(targets)} (${hosts.join(', ')})`,
    evidence: [`From ${where}`, ...direct.flatMap(({ evidence }) => evidence ?? [])],
    remedy: hosts.some((host) => known.facts.vips.some(({ address }) => address === host))
      ? 'Run kube-vip on every master.'
      : (direct[0]?.remedy ?? remedy),
    holds: (isLost) => isReached(isLost) || nodes.every((node) => isLost(node) || !known.layout.isUp(node)),
  }))
}

/** A kubelet's kubeconfig is only on its node, so infer the endpoint from its metrics or from the distribution. */
function kubeletsOf(known: InspectionContext): { uses: EndpointUse[]; doubts: Dependency[] } {
  const { facts, layout } = known
  if (layout.routesKubelets) return { uses: [], doubts: [] }
  const remedy = `Point \`server\` in the kubelets' kubeconfig (/etc/kubernetes/kubelet.conf) and in the ConfigMap cluster-info at a load balancer, and restart them${convert(known)}.`
  const use = (host: string, nodes: string[], where: string): EndpointUse => ({
    name: 'kubelet',
    hosts: [host],
    nodes,
    where,
    remedy,
  })
  const usesIn = (hosts: Iterable<[string, string]>, where: string): EndpointUse[] =>
    [...Map.groupBy(hosts, ([, host]) => host)].map(([host, some]) =>
      use(host, some.map(([node]) => node).sort(), where),
    )
  const reported = new Map(reportedKubeletHosts(facts).filter(([node]) => !facts.kubeletHosts.has(node)))
  const seen = [
    ...usesIn(facts.kubeletHosts, "the kubelets' metrics"),
    ...usesIn(reported, "the kubelets' kubeconfigs, as Holdfast's agents report them"),
  ]
  const isLocal = usesLocalBalancer(known)
  const unseen = layout.all.filter(
    (node) => layout.isUp(node) && !facts.kubeletHosts.has(node) && !reported.has(node) && !isLocal(node),
  )
  if (unseen.length === 0) return { uses: seen, doubts: [] }
  const { endpoint, hasHoldfastRoutes } = facts.kubeadm ?? {}
  if (endpoint && hasHoldfastRoutes)
    return { uses: [...seen, use(endpoint, unseen, 'kubeadm-config')], doubts: [] }
  // kubeadm points a master's kubelet at the local apiserver.
  const workers = unseen.filter((node) => !layout.isMaster(node))
  const joined =
    facts.joinHost && workers.length > 0
      ? [use(facts.joinHost, workers, 'the cluster-info ConfigMap, which kubelets read when they join')]
      : []
  const doubt: Dependency = {
    check: 'kubelet-endpoint',
    title: `Cannot determine the API endpoint of kubelet ${onNodes(unseen, known)} ${accessOf(facts, 'the kubelets')}`,
    evidence: ['A kubelet keeps the endpoint it joined with, even if a load balancer is added later'],
    remedy: "Check `server` in each kubelet's kubeconfig, usually /etc/kubernetes/kubelet.conf.",
    name: 'kubelet',
    suspects: facts.joinHost || layout.possibleMasters.length === 0 ? layout.masters : layout.all,
  }
  return { uses: [...seen, ...joined], doubts: [doubt] }
}

/** Kubespray runs a proxy on each worker. On Talos, kubelets use kube-proxy's address, KubePrism by default. */
function usesLocalBalancer({ facts, layout }: InspectionContext): (node: string) => boolean {
  if (layout.distribution === 'Talos') {
    const hasPrism = facts.clients.some(({ settings }) =>
      settings.some(({ hosts }) => hosts.some(isLoopback)),
    )
    return () => hasPrism
  }
  const balanced = new Set(layout.podsOf('balancer').map(({ node }) => node))
  return (node) => balanced.has(node) || (balanced.size > 0 && layout.isMaster(node))
}
