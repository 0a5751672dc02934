import { isIPv4 } from 'node:net'
import { HoldfastError, hasCode, messageOf, type Problem, warning } from '../../../base/errors.ts'
import type { SshHost } from '../../../base/exec/ssh.ts'
import { hostsAtOnce, mapLimit } from '../../../base/pool.ts'
import { connectTo, type SshOptions } from '../../../clouds/ssh.ts'
import { KubeApiError, kubeApi } from '../../../kube/api/api.ts'
import { apiPortIn, hostIn } from '../../../kube/kubeadm/static-pod.ts'
import { isInRange } from '../../../spec/cidr.ts'
import { compareVersions, minorOf } from '../../../spec/kubernetes-version.ts'
import { andList } from '../../../spec/nearest.ts'
import { isPlugin } from '../../../spec/networking.ts'
import { certificateName, proxyOn } from '../connect/clients.ts'
import { readHostFacts } from '../host/facts.ts'
import { addressIn } from '../host/hosts-file.ts'
import { textIn } from '../manifests/master-files.ts'
import { nodesAuthority } from '../manifests/needed-files.ts'
import {
  connectionProblems,
  neededConnections,
  type Peer,
  podNetworkPorts,
} from '../preflight/connectivity.ts'
import { initPreflight } from '../preflight/kubeadm.ts'
import { kubeProxyProblems } from '../preflight/new-hosts.ts'
import { prerequisiteProblems } from '../preflight/prerequisites.ts'
import { driverOf, readRuntime, runtimeProblems } from '../preflight/runtime.ts'
import { examineHost, hostProblems } from '../preflight/system.ts'
import { unsupported } from '../preflight/upgrade.ts'
import { type FoundHost, type ReachedHost, stateFacts, stateOf } from './find-hosts.ts'
import { kubeletConfigOf } from './new-master.ts'
import { type FormerCluster, formerAddress, type Roles } from './roles.ts'

/** What must hold before a restore changes a host. Changes nothing. */

type Checked = FormerCluster & Roles

export async function newHostProblems(lost: Checked): Promise<Problem[]> {
  const { cluster, former, data, masters, joining, survivors } = lost
  const { kubernetesVersion } = cluster.spec
  const fresh = [...masters, ...joining].filter(({ state }) => state === 'fresh')
  const bare = fresh.flatMap(({ name, facts }) => (facts.hasKubeadm ? [] : name))
  const peers = [...masters, ...joining, ...survivors].map((one): Peer => {
    const master = masters.find(({ name }) => name === one.name)
    const address =
      master?.at ?? data.nodes.find(({ name }) => name === one.name && !fresh.includes(one))?.address
    return {
      ...{ host: one.host, role: master ? 'master' : 'node', ports: one.facts.ports },
      ...{ address: address || one.ownAddress, internalIp: address || one.ownAddress },
      ...{ isNew: fresh.includes(one), isRouted: false },
    }
  })
  const ofHosts = await mapLimit(fresh, hostsAtOnce, (host) => examine(lost, host))
  // Afterwards, because this listens on the ports that must be free.
  const connections = neededConnections(peers, apiPortIn(former.pods), podNetworkPorts(cluster.spec))
  return [
    ...ofHosts.flat(),
    ...(bare.length > 0 ? unsupported(kubernetesVersion) : []),
    ...kubeProxyProblems(data.kubeProxy, bare),
    ...(await connectionProblems(connections)),
  ]
}

async function examine(lost: Checked, { name, host, facts, ownAddress }: ReachedHost): Promise<Problem[]> {
  const { cluster, former, masters, management } = lost
  const { spec } = cluster
  const willBeMaster = masters.some((master) => master.name === name)
  const [missing, found, runtime, ofKubeadm] = await Promise.all([
    prerequisiteProblems(host, { needsNft: management === 'routed', getsMasterRules: willBeMaster }),
    examineHost(host, { name, willBeMaster, isSpare: false, isNew: true, isFirstMaster: false }),
    facts.hasKubeadm ? readRuntime(host) : undefined,
    facts.hasKubeadm ? initPreflight(host, ownAddress, spec.kubernetesVersion) : [],
  ])
  const examined = {
    ...found,
    hasSwap: found.hasSwap && kubeletConfigOf(lost)?.['failSwapOn'] !== false,
    // An administrator's own pod network may need routes to the other nodes' pods.
    routes: found.routes.filter((route) => !isInRange(route.replace(/\/.*/, ''), spec.networking.podCidr)),
  }
  const hasPodNetwork = !isPlugin(spec.networking.kind)
  return [
    ...missing,
    ...hostProblems([examined], {
      ...spec,
      apiPort: apiPortIn(former.pods),
      keepsEndpoint: management !== 'routed',
    }),
    ...ofKubeadm,
    ...(runtime ? runtimeProblems(name, runtime, { ...spec, driver: driverOf(runtime), hasPodNetwork }) : []),
  ]
}

/** Pure. */
export function survivorProblems(lost: Checked): Problem[] {
  const { cluster, survivors, unreachable, moves, management } = lost
  const { kubernetesVersion } = cluster.spec
  const about = (
    some: readonly FoundHost[],
    message: (names: string) => string,
    remedy: string,
  ): Problem[] =>
    some.length > 0 ? [warning('nodes', message(andList(some.map(({ spec }) => spec.name))), remedy)] : []
  const usesDns = ({ facts }: ReachedHost): boolean => {
    const server = hostIn(facts.servers['kubelet.conf'])
    const isOld = facts.serverAddresses.some((address) => moves.some(({ from }) => from === address))
    return isOld && !isIPv4(server) && !addressIn(facts.hostsFile, server)
  }
  const replaced = andList(moves.map(({ from, to }) => `${from} with ${to}`))
  const byHand = `Once it is back, replace ${replaced} in its /etc/kubernetes/kubelet.conf, and restart its kubelet.`
  const update = `Once it is back, run \`holdfast update cluster ${cluster.metadata.name} --yes\`.`
  return [
    ...about(
      unreachable,
      (names) =>
        `SSH cannot reach ${names}. Kubernetes replaces the pods of a node that stays away for five minutes, and pods there that are newer than the backup stop when it reconnects`,
      `If it has another SSH address, use --host. ${moves.length === 0 ? 'Otherwise it reconnects by itself.' : management === 'routed' ? update : byHand}`,
    ),
    ...about(
      survivors.filter(usesDns),
      (names) => `on ${names}, DNS resolves the API's name to a master's old address`,
      `Replace ${replaced} in that record. The restore waits for it.`,
    ),
    ...about(
      survivors.filter((one) => !runsKubelet(one)),
      (names) => `kubelet is not running on ${names}, so Kubernetes will replace the pods there`,
      'Start it first.',
    ),
    ...about(
      survivors.filter(
        ({ facts }) =>
          compareVersions(minorOf(facts.kubeletVersion ?? '0.0'), minorOf(kubernetesVersion)) > 0,
      ),
      (names) => `kubelet on ${names} is newer than Kubernetes ${kubernetesVersion}, which is not supported`,
      'Use a backup from after the upgrade, or --kubernetes-version.',
    ),
  ]
}

const kubeletPort = 10250

export const runsKubelet = ({ facts }: ReachedHost): boolean => facts.ports.includes(kubeletPort)

const probeMs = 3_000
/** They nearly always use the same server. */
const probingSurvivors = 3

/**
 * Two control planes would fight over the nodes. SSH may not reach an old master, so this also looks for the API from
 * the cluster's own network.
 * @throws HoldfastError `cluster-exists`
 */
export async function refuseRunningMasters(
  lost: Checked,
  found: readonly FoundHost[],
  options: SshOptions,
): Promise<void> {
  const { cluster, former, data, masters, survivors, moves } = lost
  const ca = textIn(former, nodesAuthority) ?? ''
  const [first] = masters
  const old = [former.name, ...data.nodes.flatMap(({ name, isMaster }) => (isMaster ? name : []))]
    .map((name) => formerAddress(lost, name))
    .filter((address) => isIPv4(address) && !masters.some(({ at }) => at === address))
  const isResumed = masters.some(({ hasData, state }) => hasData && state === 'rebuilding')
  // Once an attempt has started the API, only a server at an old address can be another control plane.
  const leadsElsewhere = ({ facts }: ReachedHost): boolean =>
    moves.some(({ from }) => [hostIn(facts.servers['kubelet.conf']), ...facts.serverAddresses].includes(from))
  const asked = [
    ...found.map(async (one) =>
      one.state === 'master' || (await isAtOldLogin(one, lost, options)) ? one.spec.name : [],
    ),
    ...[...new Set(old)].map((address) =>
      first ? serversAmong(first.host, `https://${address}:${apiPortIn(former.pods)}`, ca) : [],
    ),
    ...survivors
      .filter((one) => !isResumed || leadsElsewhere(one))
      .slice(0, probingSurvivors)
      .map(({ host, facts }) => serversAmong(host, facts.servers['kubelet.conf'] ?? '', ca)),
  ]
  const running = [...new Set((await Promise.all(asked)).flat())]
  if (running.length === 0) return
  const message = `The hosts of ${cluster.metadata.name} still have a control plane: ${running.join(', ')}`
  throw new HoldfastError('cluster-exists', message, {
    remedy:
      'Nothing was changed. To repair that cluster, use `holdfast host adopt`, and then `holdfast recover` or `holdfast etcd restore`. To replace its masters, turn them off or reinstall them first.',
  })
}

/** The backup's login is tried too, because an earlier attempt has replaced the one that this workstation knew. */
async function isAtOldLogin(
  { spec, recorded }: FoundHost,
  { former, cluster }: Checked,
  options: SshOptions,
): Promise<boolean> {
  const backedUp = cluster.spec.hosts?.find(({ name }) => name === spec.name)
  const logins = [recorded, backedUp].flatMap((old) =>
    old && old.role !== 'node' && old.address !== spec.address
      ? [old, { ...spec, address: old.address }]
      : [],
  )
  const distinct = [...new Map(logins.map((login) => [JSON.stringify(login), login])).values()]
  const states = distinct.map(async (login) => {
    // Only SSH's own time limit tells a dead host from an overloaded one.
    const facts = await readHostFacts(connectTo(login, options), stateFacts).catch((cause: unknown) => {
      if (!hasCode(cause, 'host-command-failed')) return undefined
      const message = `Cannot tell whether ${login.address} is still a master: ${messageOf(cause)}`
      throw new HoldfastError('host-command-failed', message, {
        remedy: 'Nothing was changed. Turn that host off, or rerun the command once it responds.',
        cause,
      })
    })
    return facts && stateOf({ name: spec.name, facts, texts: new Map() }, { former, attempt: undefined })
  })
  return (await Promise.all(states)).includes('master')
}

/** @returns the server, if an apiserver with a certificate from this CA responds there. It gets no credentials. */
async function serversAmong(via: SshHost, server: string, ca: string): Promise<string[]> {
  const url = URL.parse(server)
  if (!url) return []
  const proxy = await proxyOn(via, [Number(url.port || 443)])
  const api = kubeApi({ server, serverName: certificateName, ca, proxy, timeoutMs: probeMs })
  const responds = await api.rawGet('/livez').then(
    () => true,
    (error: unknown) => error instanceof KubeApiError && error.status > 0,
  )
  api.close()
  return responds ? [server] : []
}
