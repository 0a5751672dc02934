import { ports } from '../../common/constants.ts'
import { HoldfastError, messageOf } from '../../common/errors.ts'
import { isCordonedByHoldfast } from '../../controlplane/cordon.ts'
import type { Host } from '../../hosts/host.ts'
import type { HostNode, HostsCluster } from '../../plan/host-node.ts'
import {
  type ClusterConfiguration,
  isForMasters,
  parseClusterConfiguration,
} from './cluster-configuration.ts'
import { etcdMembers, type Member, memberAt } from './etcdctl.ts'
import { gatewayIn } from './gateway.ts'
import { addressIn, type HostFacts, readHostFacts } from './host-facts.ts'
import { endpointName } from './plan.ts'

/** A cluster that kubeadm made, seen over SSH. */
export interface SeenCluster extends HostsCluster {
  /** The Kubernetes version that kubeadm recorded. */
  version: string
  configuration: ClusterConfiguration
  /** `https://10.0.0.1:6443`: what the masters' administrators use now. */
  server: string
  /** Where the apiservers listen. The endpoint may have another port. */
  apiserverPort: number
  members: readonly Member[]
  facts: ReadonlyMap<string, HostFacts>
}

/** Where to look. `via` is a host with an apiserver and /etc/kubernetes/admin.conf. */
export interface Lookout {
  via: Host
  /** Connects to another node. Called with each node's name and address. */
  hostOf(name: string, address: string): Host
  /** Names the endpoint if the cluster has none yet. */
  cluster: string
}

interface KubeList<T> {
  items: T[]
}
export interface NodeObject {
  kind: 'Node'
  metadata: { name: string; uid: string; labels?: Record<string, string> }
  spec: { podCIDR?: string; unschedulable?: boolean; taints?: { key: string; effect: string }[] }
  status: {
    addresses: { type: string; address: string }[]
    nodeInfo: { kubeletVersion: string }
    conditions?: { type: string; status: string; message?: string }[]
  }
}
interface ConfigMap {
  kind: 'ConfigMap'
  metadata: { name: string }
  data?: Record<string, string>
}

export const masterLabel = 'node-role.kubernetes.io/control-plane'
const readTimeoutMs = 20_000

/** Runs kubectl on a master, with its own kubeconfig. */
export async function kubectl(
  host: Host,
  words: readonly string[],
  options: { input?: string; timeoutMs?: number } = {},
): Promise<string> {
  const command = ['kubectl', '--kubeconfig=/etc/kubernetes/admin.conf', ...words] as const
  const { stdout } = await host.run(command, { timeoutMs: readTimeoutMs, ...options })
  return stdout
}

const read = async <T>(host: Host, ...words: string[]): Promise<T> =>
  JSON.parse(await kubectl(host, ['get', ...words, '-o', 'json'])) as T

/** @throws HoldfastError `cluster-not-supported`, HostCommandError. */
export async function lookAtCluster({ via, hostOf, cluster }: Lookout): Promise<SeenCluster> {
  // Each kubectl takes a quarter of a second on a processor that a small master needs for its clients.
  const [objects, info, members] = await Promise.all([
    read<KubeList<NodeObject | ConfigMap>>(
      via,
      'nodes,configmaps',
      '--namespace=kube-system',
      '--show-managed-fields',
    ),
    read<ConfigMap>(via, 'configmap', 'cluster-info', '--namespace=kube-public', '--ignore-not-found').catch(
      () => undefined,
    ),
    etcdMembers(via),
  ])
  const nodes = objects.items.filter((object): object is NodeObject => object.kind === 'Node')
  const configMaps = objects.items.filter((object): object is ConfigMap => object.kind === 'ConfigMap')
  const dataOf = (name: string) => configMaps.find(({ metadata }) => metadata.name === name)?.data
  const kubeadm = dataOf('kubeadm-config')?.['ClusterConfiguration']
  if (!kubeadm) {
    throw new HoldfastError('cluster-not-supported', 'The cluster has no ConfigMap kubeadm-config', {
      remedy: 'Holdfast can only take over clusters made with kubeadm.',
      exitCode: 2,
    })
  }
  const configuration = parseClusterConfiguration(kubeadm)
  const facts = new Map<string, HostFacts>()
  const addresses = new Map(nodes.map((node) => [node.metadata.name, internalAddress(node)]))
  const seen = await Promise.all(
    [...addresses].map(async ([name, address]): Promise<[string, string | undefined]> => {
      try {
        facts.set(name, await readHostFacts(hostOf(name, address)))
        return [name, undefined]
      } catch (error) {
        return [name, messageOf(error)]
      }
    }),
  )
  const unreachable = new Map(seen)
  const port = apiserverPort([...facts.values()])
  const endpoint = endpointOf(configuration, cluster, port)
  const nodesSeen = nodes.map((node): HostNode => {
    const { name } = node.metadata
    const address = addresses.get(name) ?? ''
    const own = facts.get(name)
    const member = memberAt(members, address)
    const endpointAddress = own && addressIn(own.hostsFile, endpoint.name)
    const why = unreachable.get(name)
    const gateway = gatewayIn(own?.gateway)
    return {
      name,
      address,
      isPrepared: masterFiles.every((file) => own?.files.includes(file)),
      manifests: own?.manifests ?? [],
      stopped: own?.stopped ?? [],
      versions: [node.status.nodeInfo.kubeletVersion.replace(/^v/, ''), ...(own?.versions ?? [])],
      ...marksOf(node, member !== undefined),
      certificateNames: own?.certificateNames ?? [],
      targets: balancerTargets(own?.balancer),
      isGuarded: own?.isGuarded ?? false,
      ...(gateway ? { gateway } : {}),
      expiring: own?.expiring ?? [],
      ...whyNotReady(node),
      ...(isCordonedByHoldfast(node) ? { isDrained: true } : {}),
      ...(why === undefined ? {} : { unreachable: why }),
      ...(member
        ? { member: member.name === '' ? 'unstarted' : member.isLearner ? 'learner' : 'voter' }
        : {}),
      ...(endpointAddress ? { endpointAddress } : {}),
    }
  })
  const url = `https://${endpoint.name}:${endpoint.port}`
  const kubeProxy = dataOf('kube-proxy')?.['kubeconfig.conf']
  const usingOldAddress = [
    ...(isForMasters(configuration, endpoint) ? [] : ['kubeadm']),
    ...(info?.data?.['kubeconfig']?.includes(url) === false ? ['cluster-info'] : []),
    ...(kubeProxy?.includes(url) === false ? ['kube-proxy'] : []),
    ...[...facts].flatMap(([name, { kubeletServer, adminServer, manifests }]) => {
      // kubeadm lets masters use their own address, which leads to their balancer.
      const own = manifests.includes('kube-apiserver') ? `https://${addresses.get(name)}:${port}` : url
      return [kubeletServer, adminServer].some((server) => server && ![url, own].includes(server))
        ? [name]
        : []
    }),
  ]
  const [first] = [...facts.values()].flatMap(({ adminServer }) => adminServer ?? [])
  return {
    configuration,
    version: configuration.kubernetesVersion.replace(/^v/, ''),
    server: first ?? url,
    apiserverPort: port,
    members,
    facts,
    endpoint,
    usingOldAddress,
    nodes: nodesSeen,
  }
}

/** A node that has just joined has this taint until its network works. */
const notReadyTaint = 'node.kubernetes.io/not-ready'

/** What a node's label and taints say. */
export function marksOf(
  { metadata, spec }: Pick<NodeObject, 'metadata' | 'spec'>,
  isMember: boolean,
): Pick<HostNode, 'isMarked' | 'isTainted' | 'isReserved'> {
  const taints = (spec.taints ?? [])
    .filter(({ effect }) => effect !== 'PreferNoSchedule')
    .map(({ key }) => key)
  const isTainted = taints.includes(masterLabel)
  return {
    isMarked: masterLabel in (metadata.labels ?? {}) && (isTainted || isMember),
    isTainted,
    isReserved: !!spec.unschedulable || taints.some((key) => key !== masterLabel && key !== notReadyTaint),
  }
}

function whyNotReady({ status }: NodeObject): { notReady?: string } {
  const ready = status.conditions?.find(({ type }) => type === 'Ready')
  return ready?.status === 'True' ? {} : { notReady: ready?.message ?? 'it has not reported yet' }
}

/** What `prepare-masters` creates last. */
const masterFiles = ['pki/ca.key', 'pki/etcd/ca.key', 'pki/apiserver.crt', 'admin.conf', 'scheduler.conf']

const internalAddress = ({ status }: NodeObject): string =>
  status.addresses.find(({ type }) => type === 'InternalIP')?.address ?? ''

const apiserverPort = (facts: readonly HostFacts[]): number => {
  for (const { apiserverManifest = '' } of facts) {
    const port = /--secure-port=(\d+)/.exec(apiserverManifest)?.[1]
    if (port) return Number(port)
  }
  return ports.apiserver
}

/** An existing DNS name stays. An address cannot lead to another master. */
function endpointOf(
  { controlPlaneEndpoint = '' }: ClusterConfiguration,
  cluster: string,
  port: number,
): HostsCluster['endpoint'] {
  const [, host = '', given] = /^(.*?)(?::(\d+))?$/.exec(controlPlaneEndpoint) ?? []
  const isName = /[a-z]/i.test(host) && !host.includes(':')
  return isName ? { name: host, port: Number(given ?? port) } : { name: endpointName(cluster), port }
}

/** Addresses of the servers in HAProxy's configuration. */
export const balancerTargets = (config = ''): string[] => [
  ...new Set(
    [...config.matchAll(/^ {2}server \S+ ([\d.]+):\d+$/gm)].map(([, address = '']) => address).sort(),
  ),
]
