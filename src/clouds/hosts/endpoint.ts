import { componentVersions } from '../../assets/versions.ts'
import type { Host } from '../../hosts/host.ts'
import {
  apiRoute,
  isOnItsWay,
  namesToCertify,
  ownApiserver,
  sharedAddress,
  turnOf,
  turns,
  type Way,
} from '../../plan/api-route.ts'
import { isMaster } from '../../plan/host-node.ts'
import { versionFault } from '../../spec/kubernetes-version.ts'
import { startBalancer, stopBalancer } from './balancer.ts'
import { checkBalancer } from './check-balancer.ts'
import { withMasters, writeClusterConfiguration } from './cluster-configuration.ts'
import { startGateway, stopGateway } from './gateway.ts'
import { kubectl, type SeenCluster } from './look.ts'
import { type At, at, nodesNamed, type Work, workingMaster } from './work.ts'

/** Prints a hosts file without one name. Other names on its line stay. */
export const withoutName = `
without_name() {
  awk -v name="$1" '{
    found = others = 0
    if ($1 !~ /^#/) for (i = 2; i <= NF && $i !~ /^#/; i++)
      if ($i == name) { found = 1; $i = "" } else others = 1
    if (others || !found) print
  }' "$2"
}
`

/** Written in place, because other programs may have the file mounted. */
const nameScript = `
set -e
${withoutName}
next=$(mktemp)
without_name "$2" /etc/hosts >"$next"
printf '%s %s\\n' "$1" "$2" >>"$next"
cat "$next" >/etc/hosts
rm "$next"`

/** Where this host finds the endpoint. */
export const nameEndpoint = (host: Host, name: string, address: string): Promise<unknown> =>
  host.run(['sh', '-c', nameScript, 'sh', address, name])

export const restartKubelet = (host: Host): Promise<unknown> => host.run(['systemctl', 'restart', 'kubelet'])

/** kube-proxy has a copy of the hosts file from the time of its start. */
export const restartKubeProxy = (master: Host, node: string): Promise<unknown> =>
  kubectl(master, [
    '--namespace=kube-system',
    'delete',
    'pod',
    '--selector=k8s-app=kube-proxy',
    `--field-selector=spec.nodeName=${node}`,
    '--wait=false',
  ])

/**
 * Gives nodes their way to the API. Changes nothing for programs that use another address.
 * @throws HoldfastError `balancer-not-ready`. No worker was changed then.
 */
export async function nameEndpoints(work: Work, names: readonly string[]): Promise<void> {
  const seen = await work.look()
  const { balancer } = work.cluster.spec
  const shared = sharedAddress(balancer, seen.nodes)
  await stopLeavingGateways(work, seen)
  const ways = nodesNamed(work, seen, names)
    .map((at) => ({ ...at, way: apiRoute(at.node, seen.nodes, work.wanted, balancer) }))
    .filter(({ node, way }) => !isOnItsWay(node, way))
  for (const turn of turns) {
    const next = ways.filter(({ node, way }) => turnOf(node, way) === turn)
    const led = next.filter(({ way }) => way.address === shared && !way.gateway)
    await Promise.all(led.map(({ host }) => checkBalancer(work, seen, host)))
    await Promise.all(
      next.map(async ({ node, host, way }) => {
        await setWay(work, { node, host }, seen, way)
        const isMoved = node.endpointAddress !== undefined && node.endpointAddress !== way.address
        const keepsBalancer = (way.targets.length === 0) === (node.targets.length === 0)
        if (keepsBalancer && !isMoved) return
        // Its programs keep their connections past the new balancer, or through the one that has just ended.
        await restartKubelet(host)
        if (isMoved || way.targets.length === 0)
          await restartKubeProxy(workingMaster(work, seen).host, node.name)
      }),
    )
  }
}

/** A master that no longer hears the others would claim their address too. */
async function stopLeavingGateways(work: Work, { nodes }: SeenCluster): Promise<void> {
  const leaving = nodes.filter(
    ({ name, gateway, unreachable }) =>
      gateway?.kind === 'vip' && !unreachable && !work.wanted.includes(name),
  )
  await Promise.all(leaving.map((node) => stopGateway(at(work, node).host)))
}

export async function setWay(
  { haproxy, gateway: archive }: Work,
  { node, host }: At,
  { endpoint, nodes }: SeenCluster,
  { address, targets, gateway }: Way,
): Promise<void> {
  const { port } = endpoint
  const master = {
    address: node.address,
    nodes: nodes.map((other) => other.address),
    shared: gateway?.address,
  }
  const place = { port, targets, ...(targets.includes(ownApiserver) ? { master } : {}) }
  if (targets.length > 0) await startBalancer(host, () => haproxy(host), place)
  if (gateway) await startGateway(host, () => archive(host), gateway, { own: node.address, port })
  await nameEndpoint(host, endpoint.name, address)
  if (targets.length === 0) await stopBalancer(host)
  if (!gateway) await stopGateway(host)
}

const rolloutTimeoutMs = 5 * 60_000

/** Replaces the old address wherever nodes and new nodes look for the API. Clients outside may keep using it. */
export async function useEndpoint(work: Work): Promise<void> {
  const seen = await work.look()
  const { endpoint, configuration } = seen
  const { host: master } = workingMaster(work, seen)
  const server = `https://${endpoint.name}:${endpoint.port}`
  const changed = withMasters(
    configuration,
    endpoint,
    namesToCertify(seen, work.wanted, work.cluster.spec.balancer),
  )
  await patchConfigMap(master, 'kube-system', 'kubeadm-config', {
    ClusterConfiguration: writeClusterConfiguration(changed),
  })
  await replaceServer(master, server, 'kube-public', 'cluster-info', 'kubeconfig')
  if (await replaceServer(master, server, 'kube-system', 'kube-proxy', 'kubeconfig.conf')) {
    work.progress('kube-proxy restarts, one node after the other')
    const rollout = ['--namespace=kube-system', 'rollout']
    await kubectl(master, [...rollout, 'restart', 'daemonset/kube-proxy'])
    const status = [...rollout, 'status', 'daemonset/kube-proxy', `--timeout=${rolloutTimeoutMs / 1000}s`]
    await kubectl(master, status, { timeoutMs: rolloutTimeoutMs + 5_000 })
  }
  for (const node of seen.nodes) {
    // A master may keep its own address, but not a former endpoint.
    if (node.unreachable || (isMaster(node) && !seen.usingOldAddress.includes(node.name))) continue
    work.progress(`kubelet on ${node.name}`)
    await pointKubelet(at(work, node).host, server)
  }
}

/** For versions of which Holdfast has the images. */
const etcdImageTag = (version: string): string | undefined =>
  versionFault(version) ? undefined : `${componentVersions(version).etcd}-0`

/**
 * A cluster that names the image of etcd of its old version gets that of the new one. One that an administrator chose
 * stays.
 */
export async function useEtcdImage(
  master: Host,
  { configuration, version }: SeenCluster,
  wanted: string,
): Promise<void> {
  const { etcd } = configuration
  const [old, next] = [etcdImageTag(version), etcdImageTag(wanted)]
  if (!old || !next || old === next || etcd?.local?.imageTag !== old) return
  const changed = { ...configuration, etcd: { ...etcd, local: { ...etcd.local, imageTag: next } } }
  await patchConfigMap(master, 'kube-system', 'kubeadm-config', {
    ClusterConfiguration: writeClusterConfiguration(changed),
  })
}

export const pointKubelet = (host: Host, server: string): Promise<unknown> =>
  host.run(['sh', '-c', kubeconfigScript, 'sh', server], { timeoutMs: 60_000 })

/** Restarts kubelet only if its kubeconfig changes. Pods keep running. */
const kubeconfigScript = `
set -e
cd /etc/kubernetes
for file in admin.conf super-admin.conf kubelet.conf; do
  [ -f $file ] || continue
  grep -q "server: $1\\$" $file && continue
  sed -i "s,server: .*,server: $1," $file
  [ $file != kubelet.conf ] || systemctl restart kubelet
done`

async function patchConfigMap(
  master: Host,
  namespace: string,
  name: string,
  data: Record<string, string>,
): Promise<void> {
  const words = [`--namespace=${namespace}`, 'patch', 'configmap', name, '--type=merge']
  await kubectl(master, [...words, '--patch-file=/dev/stdin'], { input: JSON.stringify({ data }) })
}

/** Returns whether the kubeconfig in this ConfigMap had another server. */
async function replaceServer(
  master: Host,
  server: string,
  namespace: string,
  name: string,
  key: string,
): Promise<boolean> {
  const words = [`--namespace=${namespace}`, 'get', 'configmap', name, '--ignore-not-found', '-o', 'json']
  const found = await kubectl(master, words)
  const before = found && (JSON.parse(found) as { data?: Record<string, string> }).data?.[key]
  const after = before?.replaceAll(/server: \S+/g, `server: ${server}`)
  if (!after || after === before) return false
  await patchConfigMap(master, namespace, name, { [key]: after })
  return true
}
