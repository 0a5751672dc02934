import { isIP } from 'node:net'
import { type Facts, flagOf, hostsInFlag, isLoopback, type NodeFacts, type StaticPodFacts } from './facts.ts'
import { providerLabels } from './read-nodes.ts'

/** The cluster's distribution and node roles. */
export interface Layout {
  /** `k3s`, `Kubespray`, `GKE`. Undefined if indistinguishable from a kubeadm or manually built cluster. */
  distribution: string | undefined
  /** A provider runs its control plane. */
  isManaged: boolean
  /** The distribution itself connects each kubelet to all apiservers. */
  routesKubelets: boolean
  all: string[]
  /** The nodes that run etcd or a control plane component. */
  masters: string[]
  /** The masters, or all nodes if the distribution may run its control plane on unlabelled ones. */
  possibleMasters: string[]
  isMaster(node: string): boolean
  /** Whether its static pods can work, which does not require it to be Ready. */
  isUp(node: string): boolean
  isReady(node: string): boolean
  /** The node that has this address or name. */
  ownerOf(host: string): string | undefined
  podsOf(component: StaticPodFacts['component']): StaticPodFacts[]
}

/**
 * k3s and RKE2 agents embed a load balancer that tracks the `kubernetes` Service (pkg/agent/proxy in k3s). kops points
 * api.internal.CLUSTER at all masters. Holdfast's clouds and OpenShift have a load balancer. A vcluster's kubelets
 * belong to its host cluster. MicroK8s workers run apiserver-proxy.
 */
const routing = ['k3s', 'RKE2', 'kops', 'Holdfast', 'OpenShift', 'vcluster', 'MicroK8s']

/** These label every node that runs the control plane. */
const labelling = ['k0s', 'k3s', 'RKE2', 'Talos', 'OpenShift']

/** Pure. */
export function layoutOf({
  version,
  nodes,
  staticPods,
}: Pick<Facts, 'version' | 'nodes' | 'staticPods'>): Layout {
  const pods = Map.groupBy(staticPods, ({ component }) => component)
  const masters = new Set([
    ...nodes.filter(({ roles }) => roles.length > 0).map(({ name }) => name),
    ...staticPods.filter(({ component }) => component !== 'balancer').map(({ node }) => node),
  ])
  const ready = new Set(nodes.filter(({ isReady }) => isReady).map(({ name }) => name))
  const up = new Set(nodes.filter(({ isUp }) => isUp).map(({ name }) => name))
  const owners = ownersOf(nodes, staticPods)
  const maker = nodes.find((node) => node.maker && !(node.maker in providerLabels))?.maker
  // EKS Anywhere and Google Distributed Cloud use the same version suffixes, but run their own masters.
  const provider = masters.size === 0 && maker !== 'vcluster' ? providerOf(version, nodes) : undefined
  const distribution = provider ?? maker ?? (pods.has('balancer') ? 'Kubespray' : undefined)
  const isLabelled = masters.size > 0 || labelling.includes(distribution ?? '')
  return {
    distribution,
    isManaged: provider !== undefined,
    routesKubelets: provider !== undefined || routing.includes(distribution ?? ''),
    all: nodes.map(({ name }) => name),
    masters: nodes.map(({ name }) => name).filter((name) => masters.has(name)),
    possibleMasters: nodes.map(({ name }) => name).filter((name) => !isLabelled || masters.has(name)),
    isMaster: (node) => masters.has(node),
    isUp: (node) => up.has(node),
    isReady: (node) => ready.has(node),
    ownerOf: (host) => owners.get(host) ?? (isIP(host) ? undefined : owners.get(host.split('.')[0] ?? '')),
    podsOf: (component) => pods.get(component) ?? [],
  }
}

function providerOf(version: string, nodes: readonly NodeFacts[]): string | undefined {
  if (version.includes('-eks-')) return 'Amazon EKS'
  if (version.includes('-gke.')) return 'GKE'
  return nodes.find(({ maker }) => maker && maker in providerLabels)?.maker
}

/** The control plane may use a network interface that kubelet does not report. */
function ownersOf(nodes: readonly NodeFacts[], staticPods: readonly StaticPodFacts[]): Map<string, string> {
  const advertised = staticPods.flatMap((pod) =>
    [
      flagOf(pod, 'advertise-address') ?? '',
      ...hostsInFlag(pod, 'initial-advertise-peer-urls'),
      ...hostsInFlag(pod, 'advertise-client-urls'),
    ].map((address) => [address, pod.node] as const),
  )
  const reported = nodes.flatMap(({ name, addresses }) =>
    addresses.map((address) => [address, name] as const),
  )
  // Several nodes may report the same address, such as that of a NAT gateway or a load balancer.
  const claims = Map.groupBy([...advertised, ...reported], ([address]) => address)
  return new Map(
    [...claims].flatMap(([address, some]) => {
      const [owner, other] = new Set(some.map(([, node]) => node))
      return address && owner && !other && !isLoopback(address) ? [[address, owner] as const] : []
    }),
  )
}
