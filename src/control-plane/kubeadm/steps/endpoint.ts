import { setTimeout as sleep } from 'node:timers/promises'
import { hostsAtOnce, mapLimit } from '../../../base/pool.ts'
import { untilClear } from '../../../base/until.ts'
import {
  type ApiRoute,
  apiRoute,
  hasRoute,
  namesToCertify,
  ownApiserver,
  turnOf,
  turns,
} from '../../../core/plan/api-route.ts'
import type { HostNode } from '../../../core/plan/host-node.ts'
import { forgetsReadiness } from '../../../core/plan/host-node.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import type { Pod } from '../../../kube/api/objects.ts'
import {
  type ClusterConfiguration,
  withMasters,
  writeClusterConfiguration,
} from '../../../kube/kubeadm/cluster-configuration.ts'
import { sharedAddress } from '../../../spec/balancer.ts'
import { restartDaemonSetPods } from '../../restart-daemonsets.ts'
import { masterPortFor, startGateway, stopGateway } from '../balancer/gateway.ts'
import { urlOf } from '../observe/endpoint-choice.ts'
import { configMapPath, type ObservedCluster } from '../observe/observe.ts'
import { checkBalancer, startBalancer, stopBalancer } from './balancer.ts'
import { pointKubelet, restartKubelet } from './kubelet.ts'
import { type ConnectedNode, connected, nodesNamed, type StepContext } from './step-context.ts'

export const kubeProxyOn = (node: string): string =>
  `/api/v1/namespaces/kube-system/pods?${new URLSearchParams({ labelSelector: 'k8s-app=kube-proxy', fieldSelector: `spec.nodeName=${node}` })}`

/** kube-proxy gets its copy of /etc/hosts at startup. Its rules stay in place while it restarts. */
export const restartKubeProxy = (api: KubeApi, node: string): Promise<void> => api.delete(kubeProxyOn(node))

/** Restarts kube-proxy on one node first, and on the others once it is running again. */
export async function restartKubeProxies(api: KubeApi, { nodes }: ObservedCluster): Promise<void> {
  const [first, ...others] = nodes
    .filter(({ unreachable }) => !unreachable)
    .toSorted((one, other) => Number(!!one.notReady) - Number(!!other.notReady))
  if (!first) return
  const running = async (): Promise<(string | undefined)[]> =>
    (await api.list<Pod>(kubeProxyOn(first.name))).items
      .filter(({ status }) => status?.phase === 'Running')
      .map(({ metadata }) => metadata?.uid)
  const before = await running()
  await restartKubeProxy(api, first.name)
  const obstacle = async (): Promise<string | undefined> =>
    before.length === 0 || (await running()).some((uid) => !before.includes(uid))
      ? undefined
      : `kube-proxy did not restart on ${first.name}`
  const reason = await untilClear(obstacle, { timeoutMs: 5 * 60_000, everyMs: 500 })
  if (reason) throw new Error(reason)
  for (const { name } of others) await restartKubeProxy(api, name)
}

/**
 * Sets up each node's route to the API. Clients that use another address are unaffected.
 * @throws HoldfastError `balancer-not-ready`, before any worker is changed
 */
export async function nameEndpoints(context: StepContext, names: readonly string[]): Promise<void> {
  const observed = await context.observe()
  const { balancer } = context.cluster.spec
  const shared = sharedAddress(balancer, observed.nodes)
  await stopLeavingGateways(context, observed)
  const changing = nodesNamed(context, observed, names)
    .map((one) => ({ ...one, route: apiRoute(one.node, observed.nodes, context.wanted, balancer) }))
    .filter(({ node, route }) => !hasRoute(node, route))
  for (const turn of turns) {
    const next = changing.filter(({ node, route }) => turnOf(node, route) === turn)
    const led = next.filter(({ route }) => route.address === shared && !route.gateway)
    await mapLimit(led, hostsAtOnce, ({ host }) => checkBalancer(context, observed, host))
    const reroute = async (one: (typeof next)[number]): Promise<void> => {
      const { node, route } = one
      await routeApi(context, one, observed, route)
      const usesName = !observed.usingOldAddress.includes('kube-proxy')
      if (usesName && node.endpointAddress !== route.address)
        await restartKubeProxy(await context.api(), node.name)
      if (needsNewConnections(observed, node, route)) await restartKubelet(context, one)
    }
    const inTurns = next.filter(
      ({ node, route }) => forgetsReadiness(node) && needsNewConnections(observed, node, route),
    )
    const others = next.filter((one) => !inTurns.includes(one))
    await Promise.all(others.map(reroute))
    for (const one of inTurns) await reroute(one)
  }
}

/** Whether kubelet's connections would bypass a new load balancer, or use one that has just stopped. Pure. */
function needsNewConnections(observed: ObservedCluster, node: HostNode, route: ApiRoute): boolean {
  const server = observed.facts.get(node.name)?.servers['kubelet.conf']
  const isPointedNext = observed.usingOldAddress.includes(node.name) && server !== urlOf(observed.endpoint)
  const isMoved = node.endpointAddress !== undefined && node.endpointAddress !== route.address
  const keepsBalancer = (route.targets.length === 0) === (node.targets.length === 0)
  return !isPointedNext && (isMoved || !keepsBalancer)
}

/** A leaving master that no longer receives the others' VRRP packets would claim the VIP too. */
async function stopLeavingGateways(context: StepContext, { nodes }: ObservedCluster): Promise<void> {
  const leaving = nodes.filter(
    ({ name, gateway, unreachable, isInPool }) =>
      gateway?.kind === 'vip' && !unreachable && !isInPool && !context.wanted.includes(name),
  )
  await Promise.all(leaving.map((node) => stopGateway(connected(context, node).host)))
}

/** Go's resolver caches /etc/hosts for this long, so the old address must work until then. */
export const hostsFileCacheMs = 5_000

export async function routeApi(
  context: StepContext,
  { node, host }: ConnectedNode,
  { endpoint, nodes, facts }: ObservedCluster,
  { address, targets, gateway, skipsRedirect }: ApiRoute,
): Promise<void> {
  const { name, port } = endpoint
  const master = {
    address: node.address,
    nodes: nodes.map((other) => other.address),
    names: node.certificateNames,
    shared: gateway?.address,
    masterPort: masterPortFor(facts.get(node.name)?.balancer, facts.get(node.name)?.ports ?? []),
    skipsRedirect: skipsRedirect === true,
  }
  if (targets.length > 0)
    await startBalancer(context, host, { port, targets, ...(targets.includes(ownApiserver) && { master }) })
  if (gateway) await startGateway(host, () => context.gateway(host), gateway, { own: node.address, port })
  await context.agents.run(host, 'name-endpoint', { name, address })
  const stopsBalancer = targets.length === 0 && node.targets.length > 0
  if (stopsBalancer || (!gateway && node.gateway)) await sleep(hostsFileCacheMs)
  if (stopsBalancer) await stopBalancer(host)
  if (!gateway && node.gateway) await stopGateway(host)
}

/** Replaces the old API address wherever current and future nodes look it up. External clients may keep using it. */
export async function useEndpoint(context: StepContext): Promise<void> {
  const observed = await context.observe()
  const { endpoint, configuration, usingOldAddress } = observed
  const server = urlOf(endpoint)
  const isNewName = configuration.controlPlaneEndpoint !== `${endpoint.name}:${endpoint.port}`
  await moveClients(context, observed, {
    server,
    // A master may keep its own address, but not an old endpoint.
    serversOf: ({ name }) => (usingOldAddress.includes(name) ? server : undefined),
    restartsKubeProxy: isNewName || usingOldAddress.includes('kube-proxy'),
    restartsDaemonSets: isNewName || usingOldAddress.some((user) => user !== 'kubeadm'),
  })
  // Last, so that an interrupted command repeats all of this.
  const names = namesToCertify(observed, context.wanted, context.cluster.spec.balancer)
  await writeConfiguration(await context.api(), withMasters(configuration, endpoint, names))
}

interface Move {
  /** For kube-proxy and for nodes that join. */
  server: string
  /** See `pointKubelet`. Undefined leaves the node's kubeconfigs as they are. */
  serversOf(node: HostNode): string | Record<string, string> | undefined
  restartsKubeProxy: boolean
  /** Those that use kube-proxy's or their node's kubeconfig. */
  restartsDaemonSets: boolean
}

/** Points kubeadm's ConfigMaps and the nodes' kubeconfigs at another server. The old one must work until this returns. */
export async function moveClients(
  context: StepContext,
  observed: ObservedCluster,
  { server, serversOf, restartsKubeProxy, restartsDaemonSets }: Move,
): Promise<void> {
  const api = await context.api()
  await setServers(api, observed, { 'cluster-info': server, 'kube-proxy': server })
  if (restartsKubeProxy) {
    context.progress('restarting kube-proxy')
    await restartKubeProxies(api, observed)
  }
  for (const node of observed.nodes) {
    const servers = serversOf(node)
    if (node.unreachable || !servers) continue
    context.progress(`kubelet on ${node.name}`)
    await pointKubelet(context, connected(context, node), servers)
  }
  if (restartsDaemonSets) await restartDaemonSetPods(api, observed.nodes, context.progress)
}

export const writeConfiguration = (api: KubeApi, configuration: ClusterConfiguration): Promise<unknown> =>
  api.patch(configMapPath('kubeadm-config'), {
    data: { ClusterConfiguration: writeClusterConfiguration(configuration) },
  })

/** Which entry of each ConfigMap is a kubeconfig. */
const kubeconfigKeys = { 'cluster-info': 'kubeconfig', 'kube-proxy': 'kubeconfig.conf' } as const
const mapNames = Object.keys(kubeconfigKeys) as (keyof typeof kubeconfigKeys)[]
const serverForm = /(?<=server: )\S+/

/** The server URL in each of kubeadm's ConfigMaps. */
export const serversIn = ({ configMaps }: ObservedCluster): Record<string, string> =>
  Object.fromEntries(
    mapNames.flatMap((name) =>
      (serverForm.exec(configMaps[name][kubeconfigKeys[name]] ?? '') ?? []).map((server) => [name, server]),
    ),
  )

export async function setServers(
  api: KubeApi,
  { configMaps }: ObservedCluster,
  servers: Record<string, string>,
): Promise<void> {
  for (const name of mapNames) {
    const before = configMaps[name][kubeconfigKeys[name]]
    const after = before?.replace(serverForm, (server) => servers[name] ?? server)
    if (after !== before) await api.patch(configMapPath(name), { data: { [kubeconfigKeys[name]]: after } })
  }
}
