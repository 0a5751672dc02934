import { compareVersions } from '../../spec/kubernetes-version.ts'

/** The control plane state of a kubeadm cluster on existing hosts. */
export interface HostsCluster {
  endpoint: Endpoint
  /** What still uses another address for the API: `cluster-info`, `kube-proxy`, nodes. */
  usingOldAddress: readonly string[]
  nodes: readonly HostNode[]
}

export interface Endpoint {
  /** The name that Holdfast routes to the API on every node, unless `existing` is set. */
  name: string
  /** The apiservers' port. */
  port: number
  /** The administrator's own VIP or load balancer, if the cluster keeps it. Holdfast then manages no routes. */
  existing?: { host: string; port: number }
}

/** The value of kubeadm's `controlPlaneEndpoint`. */
export const hostPortOf = ({ name, port, existing }: Endpoint): string =>
  existing ? `${existing.host}:${existing.port}` : `${name}:${port}`

/** How a node serves the API to the others: masters share a virtual IP with keepalived, or a host runs nginx. */
export interface Gateway {
  kind: 'vip' | 'nginx'
  address: string
  /** For `vip` the other masters, for `nginx` all of them. */
  masters: readonly string[]
}

export interface HostNode {
  name: string
  /** On the control plane's network. */
  address: string
  /** What its kubelet reports, which may be in another network. */
  internalIp: string
  unreachable?: string
  /** How to fix the SSH error in `unreachable`. */
  sshRemedy?: string
  /** Why Kubernetes does not consider it ready. */
  notReady?: string
  /** Its etcd member. `unstarted` has been added, but has never run. */
  member?: 'voter' | 'learner' | 'unstarted'
  memberId?: string
  /** A master whose etcd kubeadm does not run. It need not have a member. */
  usesExternalEtcd?: boolean
  /** Why its voter is unhealthy. */
  memberError?: string
  /** The cluster has spares, and this host is declared as a master or a spare. */
  isInPool?: true
  /** It keeps the manifests that it would run as a master. */
  hasSpareManifests?: true
  /** Holdfast has begun to make it a master, so it may have the cluster's keys. */
  wasPromoted?: true
  /** Has the cluster's keys, and certificates and kubeconfigs of its own. */
  isPrepared: boolean
  /** Static pods: `etcd`, `kube-apiserver` and so on. */
  manifests: readonly string[]
  /** Components that an operator stopped. */
  stopped?: readonly string[]
  /** The Kubernetes versions of kubelet and the control plane. */
  versions?: readonly string[]
  /** A patch downgrade has skipped its kubelet. */
  missedDowngrade?: true
  /** Has the control plane label. On a worker, the label alone does not count. */
  isMarked: boolean
  /** Has the control plane taint. Small clusters often remove it. */
  isTainted?: boolean
  /** Is cordoned, or has another taint that keeps ordinary pods away. */
  isReserved?: boolean
  /** Holdfast has cordoned it. */
  isDrained?: true
  /** The SANs in its apiserver certificate. */
  certificateNames: readonly string[]
  /** What the endpoint name resolves to in its hosts file. */
  endpointAddress?: string
  /** The apiserver addresses behind its own load balancer; empty if it has none. */
  targets: readonly string[]
  /** Outside clients bypass its load balancer. */
  skipsRedirect?: true
  /** Other nodes reach the API through it. */
  gateway?: Gateway
  /** Does not start etcd if its data is missing. */
  isGuarded: boolean
  /** Its manifest lets etcd bootstrap a new cluster. Changing that restarts etcd. */
  canBootstrapEtcd?: true
  /** That manifest has `--force-new-cluster`, so etcd drops all other members whenever it starts. */
  forcesNewEtcd?: true
  /** Holdfast has changed that manifest, and kept the original. */
  hasOriginalEtcd?: true
  /** Certificates that expire soon. */
  expiring: readonly string[]
}

export const masterManifests = [
  'etcd',
  'kube-apiserver',
  'kube-controller-manager',
  'kube-scheduler',
] as const

/** Votes and has all static pods of a master. */
export const hasControlPlane = (node: HostNode): boolean =>
  node.member === 'voter' && masterManifests.every((name) => node.manifests.includes(name))

/** Runs an apiserver and votes, even if Holdfast has not changed anything yet. */
export const isMaster = (node: HostNode): boolean =>
  node.usesExternalEtcd ?? (node.member === 'voter' && node.manifests.includes('kube-apiserver'))

/** The same node once it runs an apiserver and votes. */
export const asMaster = (node: HostNode): HostNode => ({
  ...node,
  member: 'voter',
  manifests: masterManifests,
})

/** Should be ready to replace a master. */
export const isSpare = (node: HostNode, wanted: readonly string[]): boolean =>
  node.isInPool === true && !wanted.includes(node.name)

/** Whether ordinary pods can run there once it is a worker. */
const canRunPods = ({ unreachable, isReserved }: HostNode): boolean => !unreachable && !isReserved

/** New masters get the taint if a current master has it and a worker remains to run pods. */
export const taintsNewMasters = (nodes: readonly HostNode[], wanted: readonly string[]): boolean =>
  nodes.some(({ isTainted }) => isTainted) &&
  nodes.some((node) => !wanted.includes(node.name) && !node.isInPool && canRunPods(node))

/** The masters that must lose their taint, because the last node that runs pods leaves the cluster. */
export function mastersToUntaint(nodes: readonly HostNode[], leaving: readonly string[]): HostNode[] {
  const staying = nodes.filter(({ name }) => !leaving.includes(name))
  if (staying.some(({ isTainted }) => !isTainted)) return []
  return nodes.some(({ name, isTainted }) => leaving.includes(name) && !isTainted) ? staying : []
}

/** Has anything that a spare does not. */
export const actsAsMaster = (node: HostNode): boolean =>
  node.member !== undefined || node.isMarked || masterManifests.some((name) => node.manifests.includes(name))

/** Has anything that only masters and spares have. */
export const hasTraces = (node: HostNode): boolean => actsAsMaster(node) || node.wasPromoted === true

/** Whether Holdfast has started to change the cluster. Adoption alone changes nothing. */
export const isManaged = (nodes: readonly HostNode[]): boolean =>
  nodes.some(({ wasPromoted, targets, isGuarded }) => wasPromoted || targets.length > 0 || isGuarded)

/** The master that new ones are copied from: preferably one that is healthy and remains a master. Pure. */
export function modelAmong(
  nodes: readonly HostNode[],
  wanted: readonly string[],
  except?: string,
): HostNode | undefined {
  const rank = (node: HostNode): number =>
    [hasControlPlane(node), !node.memberError, wanted.includes(node.name)].reduce(
      (sum, is) => 2 * sum + Number(is),
      0,
    )
  return nodes
    .filter((node) => isMaster(node) && !node.unreachable && !node.stopped?.length && node.name !== except)
    .toSorted((one, other) => rank(other) - rank(one))[0]
}

/** Before 1.35, a restarted kubelet marks pods not ready until their next probe (kubernetes/kubernetes#100277). */
export const forgetsReadiness = ({ notReady, versions }: HostNode): boolean =>
  !notReady && compareVersions(versions?.[0] ?? '', '1.35.0') < 0

/** A node that has just joined. */
export const newNode = ({ name, address }: Pick<HostNode, 'name' | 'address'>): HostNode => ({
  name,
  address,
  internalIp: address,
  isPrepared: false,
  manifests: [],
  isMarked: false,
  certificateNames: [],
  targets: [],
  isGuarded: false,
  expiring: [],
})
