import { isIPv4 } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { HoldfastError, messageOf } from '../../../base/errors.ts'
import { requireFacts } from '../../../base/exec/facts.ts'
import type { Host } from '../../../base/exec/host.ts'
import { isTooNew } from '../../../base/format.ts'
import { ownApiserver } from '../../../core/plan/api-route.ts'
import type { HostNode, HostsCluster } from '../../../core/plan/host-node.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import type { ConfigMap, Node } from '../../../kube/api/objects.ts'
import { isCordonedByHoldfast } from '../../../kube/drain/cordon.ts'
import type { EtcdMember } from '../../../kube/etcd/client.ts'
import { type EtcdView, memberError, viewEtcd } from '../../../kube/etcd/view.ts'
import {
  type ClusterConfiguration,
  isConfiguredForHa,
  parseClusterConfiguration,
} from '../../../kube/kubeadm/cluster-configuration.ts'
import {
  addressOfType,
  hasMissedDowngrade,
  listNodes,
  marksOf,
  nameOf,
  whyNotReady,
} from '../../../kube/kubeadm/nodes.ts'
import { inKubernetes } from '../../../kube/kubeadm/paths.ts'
import {
  apiPortIn,
  dataFolderIn,
  flagIn,
  hostIn,
  type Manifests,
  walDirIn,
} from '../../../kube/kubeadm/static-pod.ts'
import { isInRange, sharesNetwork, tryRange } from '../../../spec/cidr.ts'
import { gatewayIn, noRedirectMark } from '../balancer/gateway.ts'
import type { Clients } from '../connect/clients.ts'
import { externalEtcdError } from '../host/external-etcd.ts'
import { addressesOf, type HostFacts, readHostFacts } from '../host/facts.ts'
import { addressIn } from '../host/hosts-file.ts'
import { originalEtcdManifest } from '../host/paths.ts'
import { canBootstrapCluster, forcesNewCluster } from '../manifests/etcd-guard.ts'
import { chooseEndpoint, existingEndpoint, urlOf } from './endpoint-choice.ts'
import { type RecordedSettings, recordedFormat, recordedKey } from './recorded-settings.ts'
import { askSample } from './sample.ts'

/** A kubeadm cluster, observed over SSH. */
export interface ObservedCluster extends HostsCluster {
  /** The Kubernetes version that kubeadm recorded. */
  version: string
  configuration: ClusterConfiguration
  /** The server in the masters' admin.conf, such as `https://10.0.0.1:6443`. */
  server: string
  /** The data of the kubeadm ConfigMaps that point nodes at the API. */
  configMaps: Record<'cluster-info' | 'kube-proxy', Record<string, string>>
  /** The declared settings in kubeadm's ConfigMaps. */
  recorded?: RecordedSettings
  etcd: EtcdView
  facts: ReadonlyMap<string, HostFacts>
  /** The workers whose facts are those of an identical worker. No step may be based on such an observation. */
  skipped?: ReadonlySet<string>
}

export interface ObserveOptions extends Pick<Clients, 'readApi' | 'etcd'> {
  /** Connects to a node. Called with each node's name and InternalIP. */
  hostOf(name: string, address: string): Host
  /** Names the endpoint if the cluster has none yet. */
  cluster: string
  /** The declared masters and spares, if there are spares. */
  pool: readonly string[]
  /** The spec chooses a load balancer, which replaces any existing endpoint. */
  hasBalancer: boolean
  /** Skips the SSH timeout for hosts that etcd or Kubernetes already considers down. */
  failsFast: boolean
  isReadOnly?: boolean
  /** The workers that need no login if their reports allow it. See `askSample`. */
  skippable?: readonly string[]
}

export const configMapPath = (name: string): string =>
  `/api/v1/namespaces/${name === 'cluster-info' ? 'kube-public' : 'kube-system'}/configmaps/${name}`

const readConfigMap = async (api: KubeApi, name: string): Promise<Record<string, string>> =>
  (await api.tryGet<ConfigMap>(configMapPath(name)))?.data ?? {}

const minimumWaitMs = 3_000

/** @throws HoldfastError `cluster-not-supported`, `no-master` */
export async function observeCluster(options: ObserveOptions): Promise<ObservedCluster> {
  const connecting = options.etcd()
  const viewing = connecting.then(({ clients, masters }) => viewEtcd(clients, masters, 'main'))
  const minimumWait = sleep(minimumWaitMs, undefined, { ref: false })
  viewing.catch(() => {})
  const [objects, kubeadm, info, proxy] = await options.readApi((api) =>
    Promise.all([
      listNodes(api),
      readConfigMap(api, 'kubeadm-config'),
      readConfigMap(api, 'cluster-info'),
      readConfigMap(api, 'kube-proxy'),
    ]),
  )
  const configuration = parseClusterConfiguration(kubeadm['ClusterConfiguration'])
  if (configuration.etcd?.external) {
    if (!options.isReadOnly) throw externalEtcdError()
    if (!(await connecting).isExternal) throw ambiguousEtcd()
  }
  const { answers: asked, skipped } = askSample(objects, options.skippable ?? [], (object) =>
    askHost(options, object),
  )
  const downIn = (view: EtcdView): boolean[] => objects.map((object) => isDown(object, view))
  const answers = await (options.failsFast
    ? withoutStragglers(asked, viewing.then(downIn), minimumWait)
    : Promise.all(asked))
  const hosts = objects.map((object, at) => {
    const answer = answers[at] ?? ''
    return answer instanceof HoldfastError
      ? { object, answer: messageOf(answer), remedy: answer.remedy }
      : { object, answer }
  })
  const recorded = kubeadm[recordedKey]
  const observed = describeCluster(
    options.cluster,
    { configuration, configMaps: { 'cluster-info': info, 'kube-proxy': proxy }, etcd: await viewing },
    hosts,
    options.hasBalancer,
  )
  const nodes = await Promise.all(
    observed.nodes.map((node) =>
      detectLostData(node, observed.facts.get(node.name)?.pods ?? {}, () =>
        options.hostOf(node.name, node.internalIp),
      ),
    ),
  )
  return {
    ...observed,
    skipped,
    nodes: nodes.map((node) => (options.pool.includes(node.name) ? inPool(node, observed.facts) : node)),
    ...(recorded && { recorded: recordedFormat.parse(recorded, 'kubeadm-config') }),
  }
}

/** Only the agents have the address of an unreachable spare. */
function inPool(node: HostNode, facts: ObservedCluster['facts']): HostNode {
  const known = [...facts.values()]
    .flatMap(({ settings }) => settings?.pool ?? [])
    .find(({ name }) => name === node.name)
  return {
    ...node,
    isInPool: true,
    ...(node.unreachable && !node.member && known && { address: known.address }),
  }
}

/** With the API down, a recovery would mistake such an etcd for kubeadm's. */
const ambiguousEtcd = (): HoldfastError =>
  new HoldfastError(
    'cluster-not-supported',
    "The cluster's etcd is external, but uses kubeadm's file names",
    {
      remedy: 'Keep its manifest and certificates out of /etc/kubernetes on the masters.',
    },
  )

const isDown = (object: Node, { statuses }: EtcdView): boolean =>
  whyNotReady(object) !== undefined ||
  statuses.some(({ machine, status }) => !status && machine.id === nameOf(object))

/** A node cannot be described without these, so it counts as unreachable. Any other stops only the code that uses it. */
const describedFacts = [
  ...(['files', 'manifests', 'pods', 'sparePods', 'stopped', 'versions', 'isGuarded', 'settings'] as const),
  ...(['servers', 'certificateNames', 'expiring', 'hostname', 'hostsFile', 'networks', 'routes'] as const),
  ...(['balancer', 'gateway', 'vipDaemons'] as const),
]

/** @returns the host's facts, or why there are none */
async function askHost(
  { hostOf }: ObserveOptions,
  object: Node,
): Promise<HostFacts | HoldfastError | string> {
  const name = nameOf(object)
  try {
    const facts = await readHostFacts(hostOf(name, addressOfType(object, 'InternalIP') ?? name))
    if ((facts.nodeName ?? name) === name) return requireFacts(facts, describedFacts)
    return `SSH connects to node ${facts.nodeName} instead. Fix the address of ${name} with \`holdfast edit cluster\``
  } catch (error) {
    if (isTooNew(error)) throw error
    return error instanceof HoldfastError ? error : messageOf(error)
  }
}

interface AskedHost {
  object: Node
  answer: HostFacts | string
  remedy?: string | undefined
}

/** Pure. */
export function describeCluster(
  cluster: string,
  found: Pick<ObservedCluster, 'configuration' | 'configMaps' | 'etcd'>,
  hosts: readonly AskedHost[],
  hasBalancer = false,
): ObservedCluster {
  const { configuration, configMaps, etcd } = found
  const facts = new Map(
    hosts.flatMap(({ object, answer }) =>
      typeof answer === 'string' ? [] : [[nameOf(object), answer] as const],
    ),
  )
  const port = apiPortIn([...facts.values()].find(({ pods }) => pods['kube-apiserver'])?.pods ?? {})
  const chosen = chooseEndpoint(
    cluster,
    configuration,
    port,
    hosts.map(({ object }) => nameOf(object)),
    facts,
  )
  const nodes = hosts.map((host) =>
    (configuration.etcd?.external ? describeExternal : describeNode)(host, etcd, chosen.name),
  )
  const existing = hasBalancer ? undefined : existingEndpoint(cluster, configuration, chosen, nodes, facts)
  const endpoint = { ...chosen, ...(existing && { existing }) }
  const url = urlOf(endpoint)
  const clients = [
    ...(configMaps['cluster-info']['kubeconfig']?.includes(url) === false ? ['cluster-info'] : []),
    ...(configMaps['kube-proxy']['kubeconfig.conf']?.includes(url) === false ? ['kube-proxy'] : []),
    ...nodes.flatMap(({ name, address, manifests, targets }) => {
      // kubeadm points masters at their own address, which routes to their load balancer.
      const own =
        manifests.includes('kube-apiserver') || targets.includes(ownApiserver)
          ? `https://${address}:${port}`
          : url
      return Object.values(facts.get(name)?.servers ?? {}).some((server) => ![url, own].includes(server))
        ? [name]
        : []
    }),
  ]
  const usingOldAddress = [
    ...(isConfiguredForHa(configuration, endpoint) ? [] : ['kubeadm']),
    ...(existing ? [] : clients),
  ]
  const [server = url] = [...facts.values()].flatMap(({ servers }) => servers['admin.conf'] ?? [])
  const version = configuration.kubernetesVersion.replace(/^v/, '')
  return { ...found, version, server, facts, endpoint, usingOldAddress, nodes }
}

function describeNode({ object, answer, remedy }: AskedHost, etcd: EtcdView, endpoint: string): HostNode {
  const own = typeof answer === 'string' ? undefined : answer
  const internalIp = addressOfType(object, 'InternalIP') ?? ''
  const member = memberOf(nameOf(object), own ? addressesOf(own) : [internalIp], etcd.members)
  const problem = member && !member.isLearner ? memberError(member, etcd) : undefined
  const [notReady, gateway] = [whyNotReady(object), gatewayIn(own?.gateway)]
  const endpointAddress = own && addressIn(own.hostsFile, endpoint)
  return {
    name: nameOf(object),
    address: controlPlaneAddress(internalIp, own, member, etcd.members),
    internalIp,
    isPrepared: masterFiles.every((file) => own?.files.includes(file)),
    manifests: own?.manifests ?? [],
    stopped: own?.stopped ?? [],
    versions: [(object.status?.nodeInfo?.kubeletVersion ?? '').replace(/^v/, ''), ...(own?.versions ?? [])],
    ...marksOf(object, member !== undefined),
    certificateNames: own?.certificateNames ?? [],
    targets: balancerTargets(own?.balancer),
    isGuarded: own?.isGuarded ?? false,
    expiring: own?.expiring ?? [],
    ...(own?.files.includes('holdfast-kubeadm.yaml') && { wasPromoted: true }),
    ...(own?.sparePods && { hasSpareManifests: true }),
    ...(own?.pods.etcd && canBootstrapCluster(own.pods.etcd) && { canBootstrapEtcd: true }),
    ...(own?.pods.etcd && forcesNewCluster(own.pods.etcd) && { forcesNewEtcd: true }),
    ...(own?.files.map(inKubernetes).includes(originalEtcdManifest) && { hasOriginalEtcd: true }),
    ...(gateway && { gateway }),
    ...(own?.balancer?.includes(noRedirectMark) && { skipsRedirect: true }),
    ...(notReady && { notReady }),
    ...(hasMissedDowngrade(object) && { missedDowngrade: true }),
    ...(isCordonedByHoldfast(object) && { isDrained: true }),
    ...(typeof answer === 'string' && { unreachable: answer }),
    ...(remedy && { sshRemedy: remedy }),
    ...(member && {
      member: member.name === '' ? 'unstarted' : member.isLearner ? 'learner' : 'voter',
      memberId: member.id,
    }),
    ...(problem && { memberError: problem }),
    ...(endpointAddress && { endpointAddress }),
  }
}

/** External etcd may run on workers or outside the cluster, so a member does not make a node a master. */
function describeExternal(host: AskedHost, etcd: EtcdView, endpoint: string): HostNode {
  const node = describeNode(host, etcd, endpoint)
  return node.manifests.includes('kube-apiserver') || marksOf(host.object, true).isMarked
    ? { ...node, usesExternalEtcd: true }
    : describeNode(host, { members: [], statuses: [] }, endpoint)
}

/** What `prepare-masters` creates last. */
const masterFiles = ['pki/ca.key', 'pki/etcd/ca.key', 'pki/apiserver.crt', 'admin.conf', 'scheduler.conf']

export const peerAddress = ({ peerUrls }: EtcdMember): string => hostIn(peerUrls[0])

/** A member has no name until it has started. */
const memberOf = (
  node: string,
  addresses: readonly string[],
  members: readonly EtcdMember[],
): EtcdMember | undefined =>
  members.find((member) => addresses.includes(peerAddress(member))) ??
  members.find(({ name }) => name === node)

/**
 * The address at which other masters reach a node. With two NICs, kubelet often reports the one that the control
 * plane does not use.
 */
function controlPlaneAddress(
  internalIp: string,
  own: HostFacts | undefined,
  member: EtcdMember | undefined,
  members: readonly EtcdMember[],
): string {
  if (member && isIPv4(peerAddress(member))) return peerAddress(member)
  if (member) return flagIn(own?.pods ?? {}, 'kube-apiserver', 'advertise-address') ?? internalIp
  const networks = (own?.networks ?? []).filter((network) =>
    members.some((one) => sharesNetwork(peerAddress(one), network)),
  )
  const addresses = addressesOf({ networks })
  return addresses.includes(internalIp)
    ? internalIp
    : (addresses[0] ?? routedFrom(own, members) ?? internalIp)
}

/** etcd rejects a peer whose source address is not in its certificate. */
function routedFrom(own: HostFacts | undefined, [member]: readonly EtcdMember[]): string | undefined {
  const prefixOf = ({ range }: { range: string }): number => tryRange(range)?.prefix ?? 0
  return (own?.routes ?? [])
    .filter(({ range }) => member && isInRange(peerAddress(member), range))
    .toSorted((one, other) => prefixOf(other) - prefixOf(one))[0]?.source
}

/** Addresses of the servers in HAProxy's configuration. */
export const balancerTargets = (config = ''): string[] => [
  ...new Set(
    [...config.matchAll(/^ {2}server \S+ ([\d.]+):\d+$/gm)].map(([, address = '']) => address).sort(),
  ),
]

/** Prints whether etcd has a write-ahead log, and the end of its latest output. */
const script = `
[ -e "$1" ] || echo no-wal
tail -n 50 "$(ls -t /var/log/pods/kube-system_etcd-*/etcd/*.log 2>/dev/null | head -n 1)" 2>/dev/null || :`

/**
 * Without data, etcd recreates its other directories and exits. Only a member whose manifest lists exactly the current
 * members gets further: it starts an empty log, and panics at the leader's first heartbeat.
 */
const signsOfLoss = /^no-wal$|tocommit\(\d+\) is out of range \[lastIndex\(0\)\]/m

/**
 * If the data disappears while kubelet is running, the etcd manifest stays in place. Such a member is treated as if its
 * manifest had been moved aside at boot, so that it can rejoin.
 */
export async function detectLostData(node: HostNode, pods: Manifests, host: () => Host): Promise<HostNode> {
  const isSilent = node.memberError && node.manifests.includes('etcd') && !node.stopped?.length
  if (!isSilent || walDirIn(pods)) return node
  const { stdout } = await host()
    .run(['sh', '-c', script, 'sh', `${dataFolderIn(pods)}/member/wal`], { timeoutMs: 5_000 })
    .catch(() => ({ stdout: '' }))
  if (!signsOfLoss.test(stdout)) return node
  return { ...node, manifests: node.manifests.filter((name) => name !== 'etcd') }
}

const minGraceMs = 500

/**
 * Collects the hosts' responses without waiting for SSH to time out on those that are probably down. Such a host gets
 * twice as long as the others took. Otherwise, on a slow connection, a host that has only lost etcd would look down.
 * @param isDown for each host, whether etcd or Kubernetes considers it down
 * @param minimumWait no host times out before this resolves
 */
export function withoutStragglers<T>(
  asked: readonly Promise<T>[],
  isDown: Promise<readonly boolean[]>,
  minimumWait: Promise<unknown>,
): Promise<(T | string)[]> {
  const beganMs = performance.now()
  const tookMs = asked.map((one) =>
    one.then(
      () => performance.now() - beganMs,
      () => 0,
    ),
  )
  const givenUp = isDown.then(async (down) => {
    const slowestMs = Math.max(0, ...(await Promise.all(tookMs.filter((_, at) => !down[at]))))
    const leftMs = beganMs + slowestMs + Math.max(minGraceMs, slowestMs) - performance.now()
    await Promise.all([minimumWait, sleep(Math.max(0, leftMs), undefined, { ref: false })])
    return down
  })
  return Promise.all(
    asked.map((one, at) =>
      Promise.race([one, givenUp.then<T | string>((down) => (down[at] ? 'SSH is not responding' : one))]),
    ),
  )
}
