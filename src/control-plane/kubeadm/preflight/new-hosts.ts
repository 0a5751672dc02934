import { basename } from 'node:path'
import { error, type Problem } from '../../../base/errors.ts'
import { UnknownFactError } from '../../../base/exec/facts.ts'
import { HostCommandError } from '../../../base/exec/host.ts'
import { hostsAtOnce, mapLimit } from '../../../base/pool.ts'
import { type ConvertStep, nodesIn, sparesToCheck } from '../../../core/plan/convert.ts'
import { masterManifests } from '../../../core/plan/host-node.ts'
import { compareVersions, minorOf } from '../../../core/plan/versions.ts'
import { cniConfigFile } from '../../../kube/network/cni.ts'
import { mastersAmong } from '../../../spec/host-roles.ts'
import { isPlugin } from '../../../spec/networking.ts'
import type { ClusterSpec, CurrentHost } from '../../../spec/types.ts'
import type { Access } from '../observe/access.ts'
import { endpointName } from '../observe/endpoint-choice.ts'
import { type HostsObservation, isBootstrapping, isForeign, observeHosts } from '../observe/hosts.ts'
import { readSharedKubeletConfig } from '../observe/installation.ts'
import type { ObservedCluster } from '../observe/observe.ts'
import {
  connectionProblems,
  neededConnections,
  type Peer,
  podNetworkPorts,
  vrrpProblems,
} from './connectivity.ts'
import { initPreflight } from './kubeadm.ts'
import { prerequisiteProblems } from './prerequisites.ts'
import { driverIn, driverOf, readRuntime, runtimeProblems } from './runtime.ts'
import { examineHost, hostProblems, ownAddress } from './system.ts'

/** A host that cannot be read blocks the plan, but must not hide other problems, such as the missing tool that explains it. */
function asProblem(why: unknown): Problem[] {
  if (why instanceof UnknownFactError || why instanceof HostCommandError)
    return [error(why.host, why.message, why.remedy)]
  throw why
}

/** Checks these hosts, and tests every connection that their roles in this spec need. Changes nothing. */
async function examine(
  access: Access,
  { spec }: ClusterSpec,
  { observed, facts }: HostsObservation,
  names: readonly string[],
  routed: readonly string[] = [],
): Promise<Problem[]> {
  const hosts = (spec.hosts ?? []).filter(({ name }) => facts.has(name))
  const peers = await Promise.all(
    hosts.map(async ({ name, address: login, role }): Promise<Peer> => {
      const host = access.hostOf(name, login)
      const node = observed?.nodes.find((one) => one.name === name)
      const address = node?.address ?? (await ownAddress(host, login))
      return {
        host,
        role: role === 'node' ? role : 'master',
        address,
        internalIp: node?.internalIp ?? address,
        isNew: names.includes(name),
        // With a VIP or an external load balancer, that address is checked instead.
        isRouted: routed.includes(name) && !spec.balancer?.address,
        isRejoining: names.includes(name) && !!facts.get(name)?.manifests.includes('kube-apiserver'),
        ports: facts.get(name)?.ports ?? [],
      }
    }),
  )
  const apiPort = observed?.endpoint.port ?? spec.api.port
  const examined = peers
    .filter(({ isNew }) => isNew)
    .map(async ({ host, role }) => {
      const { files = [], manifests = [] } = facts.get(host.name) ?? {}
      const found = await examineHost(host, {
        name: host.name,
        willBeMaster: role === 'master',
        isSpare: hosts.some((one) => one.name === host.name && one.role === 'spare'),
        isNew: !files.includes('kubelet.conf'),
        isFirstMaster: !observed && host.name === mastersAmong(spec.hosts ?? [])[0]?.name,
      })
      // A master's own components may listen on the ports that they need.
      return hostProblems(
        [masterManifests.some((one) => manifests.includes(one)) ? { ...found, ports: [] } : found],
        {
          ...spec,
          clusterVersion: observed?.version,
          apiPort,
          keepsEndpoint: observed?.endpoint.existing !== undefined,
        },
      )
    })
  const problems = (await Promise.all(examined.map((one) => one.catch(asProblem)))).flat()
  const connections = neededConnections(peers, apiPort, podNetworkPorts(spec))
  const installed = peers.filter(({ host, isNew }) => {
    const own = facts.get(host.name)
    return isNew && own?.hasKubeadm && !own.files.includes('kubelet.conf') && !isBootstrapping(own)
  })
  const sharing = peers.filter(({ role }) => role === 'master' && spec.balancer?.kind === 'vip')
  const starting = sharing.filter(({ host }) => facts.get(host.name)?.gateway === undefined)
  return [
    ...problems,
    ...(await installedProblems(access, spec, observed, installed)),
    ...(await connectionProblems(connections)),
    ...(await vrrpProblems(sharing, starting)),
  ]
}

/** What is wrong with new hosts whose runtime and kubelet an administrator has installed. */
async function installedProblems(
  access: Access,
  { hosts = [], networking, kubernetesVersion }: ClusterSpec['spec'],
  observed: ObservedCluster | undefined,
  peers: readonly Peer[],
): Promise<Problem[]> {
  const [bootstrapper] = mastersAmong(hosts)
  if (!bootstrapper || peers.length === 0) return []
  const shared = observed && (await readSharedKubeletConfig(await access.api()))
  // An unreachable first master is reported elsewhere.
  const first = observed
    ? undefined
    : await readRuntime(access.hostOf(bootstrapper.name, bootstrapper.address)).catch(() => undefined)
  const found = await Promise.all(
    peers.map(async ({ host, address }) => {
      const runtime = await readRuntime(host)
      const driver = observed ? driverIn(shared) : driverOf(first ?? runtime)
      return [
        ...(await initPreflight(host, address, kubernetesVersion)),
        ...runtimeProblems(host.name, runtime, {
          driver,
          hasPodNetwork: !isPlugin(networking.kind),
          kubernetesVersion,
        }),
      ]
    }),
  )
  return found.flat()
}

/** Checks the hosts that a plan touches, and more closely those that it adds to the cluster or promotes to masters. */
export async function newHostPreflight(
  access: Access,
  cluster: ClusterSpec<CurrentHost>,
  observation: HostsObservation,
  steps: readonly ConvertStep[],
): Promise<Problem[]> {
  const names = [
    ...nodesIn(steps, 'found-cluster', 'join-hosts', 'add-members', 'start-masters'),
    ...sparesToCheck(steps),
  ]
  const routed = nodesIn(steps, 'name-endpoint')
  const touched = steps.flatMap(({ nodes }) => nodes)
  const basic = await prerequisites(access, cluster, observation, { touched, added: names, routed })
  if (names.length + routed.length === 0) return basic
  return [
    ...basic,
    ...(await examine(access, cluster, observation, names, routed).catch(asProblem)),
    ...kubeProxyProblems(
      observation.observed?.configMaps['kube-proxy']['config.conf'],
      nodesIn(steps, 'install-programs'),
    ),
  ]
}

/** A new cluster's apiserver reads a v1 AuthenticationConfiguration. */
const oldestNewCluster = '1.34.0'

/** Does not apply to a restored cluster, which keeps its old manifests. Pure. */
export const bootstrapProblems = (version: string): Problem[] =>
  compareVersions(version, oldestNewCluster) < 0
    ? [
        error(
          'cluster.spec.kubernetesVersion',
          `Holdfast cannot create a cluster with Kubernetes ${version}`,
          `Use ${minorOf(oldestNewCluster)} or later.`,
        ),
      ]
    : []

/**
 * Checks every reachable host among `touched`.
 * @param added those that get a new role
 * @param routed those whose route to the API changes
 */
async function prerequisites(
  access: Access,
  { metadata, spec }: ClusterSpec,
  { observed, facts }: HostsObservation,
  { touched, added, routed }: Record<'touched' | 'added' | 'routed', readonly string[]>,
): Promise<Problem[]> {
  const hosts = (spec.hosts ?? []).filter(({ name }) => touched.includes(name) && facts.has(name))
  const endpoint = observed?.endpoint.name ?? endpointName(metadata.name)
  const found = await mapLimit(hosts, hostsAtOnce, ({ name, address, role }) => {
    const isAdded = added.includes(name)
    const getsRedirect =
      !observed?.endpoint.existing &&
      role !== 'node' &&
      (isAdded || (routed.includes(name) && facts.get(name)?.balancer === undefined))
    return prerequisiteProblems(access.hostOf(name, address), {
      needsNft: isAdded || getsRedirect,
      getsMasterRules: getsRedirect || (isAdded && role !== 'node'),
      endpoint: getsRedirect ? endpoint : undefined,
    })
  })
  return found.flat()
}

/** Declared hosts that Holdfast must not take over. Pure. */
export function takeoverProblems({ spec }: ClusterSpec, { observed, facts }: HostsObservation): Problem[] {
  const foreign = [...facts].filter(([name, own]) => isForeign(name, own, observed))
  const files = [...(observed?.facts.values() ?? [])].flatMap(({ cniFiles }) => cniFiles)
  const hasAgent = [...facts.values()].some(({ settings }) => settings)
  const hasOtherNetwork =
    spec.networking.kind !== 'cni' &&
    !hasAgent &&
    files.length > 0 &&
    !files.includes(basename(cniConfigFile))
  return [
    ...foreign.map(([name, { nodeName }]) =>
      error(
        name,
        (nodeName ?? name) === name
          ? `${name} is already a node in another cluster`
          : `${name} is already registered as node ${nodeName}, not as this cluster's ${name}`,
        'Fix its address, or run `kubeadm reset` on it.',
      ),
    ),
    ...(hasOtherNetwork
      ? [
          error(
            'cluster.spec.networking.kind',
            `these hosts already run a cluster with a pod network (${files[0]})`,
            'Use `holdfast host adopt`, or set `networking: {kind: cni}`.',
          ),
        ]
      : []),
  ]
}

/** The kube-proxy image that bare hosts get has no iptables. Pure. */
export function kubeProxyProblems(settings: string | undefined, bare: readonly string[]): Problem[] {
  if (settings === undefined || /^mode: *"?nftables/m.test(settings)) return []
  return bare.map((name) =>
    error(
      name,
      `Kubernetes is not installed on ${name}, and Holdfast's kube-proxy supports only nftables mode, which this cluster does not use`,
      'Install a container runtime, kubeadm and kubelet on it first.',
    ),
  )
}

/** All problems with a cluster's hosts, whether or not the cluster exists yet. */
export async function examineHosts(access: Access, cluster: ClusterSpec): Promise<Problem[]> {
  const names = (cluster.spec.hosts ?? []).map(({ name }) => name)
  const observation = await observeHosts(access, cluster.spec.hosts ?? [], { needsApi: false })
  const found = [
    ...observation.unreachable,
    ...(await prerequisites(access, cluster, observation, { touched: names, added: names, routed: [] })),
    ...(await examine(access, cluster, observation, names).catch(asProblem)),
  ]
  return names.flatMap((name) => found.filter(({ path }) => path === name))
}
