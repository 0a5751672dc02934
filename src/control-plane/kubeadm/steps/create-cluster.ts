import { parse } from 'yaml'
import type { Host } from '../../../base/exec/host.ts'
import { hostsAtOnce, mapLimit } from '../../../base/pool.ts'
import { until } from '../../../base/until.ts'
import { imagesService } from '../../../clouds/machine-archive.ts'
import { kubeletUnit } from '../../../clouds/machine-services.ts'
import { certificateNames } from '../../../core/plan/api-route.ts'
import type { Taint } from '../../../kube/api/objects.ts'
import { apiserverFolder, renderApiserverFiles } from '../../../kube/config/apiserver-files.ts'
import { hardened } from '../../../kube/config/kubeadm-config.ts'
import { reservedResources } from '../../../kube/config/machine-limits.ts'
import type { ClusterConfiguration } from '../../../kube/kubeadm/cluster-configuration.ts'
import { configFile } from '../../../kube/kubeadm/formats.ts'
import { readFormerNodes, returnLabels } from '../../../kube/kubeadm/former-nodes.ts'
import { nodePath } from '../../../kube/kubeadm/nodes.ts'
import { encryptionFileIn, type Flag, type Manifests } from '../../../kube/kubeadm/static-pod.ts'
import type { ClusterSpec } from '../../../spec/types.ts'
import { createSecretsKey } from '../../../state/pki/secrets-keys.ts'
import { kubeadmAddons } from '../host/installed.ts'
import { withoutProxy } from '../host/login-proxy.ts'
import { bootstrapMark, kubeadmFile, manifestsFolder } from '../host/paths.ts'
import { keepReplacedFiles } from '../host/replaced-files.ts'
import { unpack } from '../host/unpack.ts'
import { secretsKeyFile } from '../manifests/needed-files.ts'
import { endpointName, urlOf } from '../observe/endpoint-choice.ts'
import { hasOwnBinaries } from '../observe/installation.ts'
import { etcdImageTag } from '../observe/next-configuration.ts'
import type { ObservedCluster } from '../observe/observe.ts'
import { driverOf, readRuntime } from '../preflight/runtime.ts'
import { ownAddress } from '../preflight/system.ts'
import { installAddons } from './install-addons.ts'
import { pullImagesOn, pullWithEtcdFallback } from './pull-images.ts'
import { startAgents } from './start-agents.ts'
import { hostsNamed, type StepContext, workingMaster } from './step-context.ts'

const installTimeoutMs = 15 * 60_000
const kubeadmTimeoutMs = 5 * 60_000

/** An existing container runtime is not ours to replace. */
const checkScript = `
set -e
if [ -n "$(ls -A /var/lib/containerd 2>/dev/null)" ] && [ ! -e /opt/holdfast/bin ]; then
  echo "this host has a container runtime already: install kubeadm, kubelet and kubectl $3 next to it, or remove it" >&2
  exit 1
fi
echo "$2  $1" | sha256sum --check --quiet`

/** `kubeadm` is renamed last, so a host that has it has everything. */
const startScript = `
set -e
mkdir -p ${manifestsFolder}
sync -f /opt/holdfast
systemctl daemon-reload
systemctl enable --quiet holdfast-boot containerd kubelet
systemctl start holdfast-boot
systemctl restart containerd
systemctl start ${imagesService}
mv /opt/holdfast/bin/.kubeadm /opt/holdfast/bin/kubeadm`

/** Copies Kubernetes to bare hosts, which need no internet access. */
export async function installBinaries(context: StepContext, names: readonly string[]): Promise<void> {
  const { kubernetesVersion } = context.cluster.spec
  const archive = '/var/lib/holdfast/machine.tar.gz'
  for (const { name, host } of hostsNamed(context, names)) {
    const { path, sha256 } = await context.programs(host, kubernetesVersion)
    context.progress(`copying to ${name}`)
    await host.upload(path, archive)
    const args = [archive, sha256, kubernetesVersion]
    await host.run(['sh', '-c', checkScript, 'sh', ...args], { timeoutMs: installTimeoutMs })
    await keepReplacedFiles(host)
    await unpack(host, archive, '/', '/opt/holdfast/bin/kubeadm')
    // Unlike on other clouds, no agent starts it.
    const unit = `${kubeletUnit}\n[Install]\nWantedBy=multi-user.target\n`
    await host.writeFile('/etc/systemd/system/kubelet.service', unit, { mode: 0o644 })
    await host.run(['sh', '-c', startScript], { timeoutMs: installTimeoutMs })
  }
}

const bootstrapScript = `
set -e
if [ -e /var/lib/etcd/member ] && [ ! -e ${bootstrapMark} ]; then
  echo "/var/lib/etcd has data of another cluster: move it away first" >&2
  exit 1
fi
: >${bootstrapMark}`

const hasWorkers = ({ hosts = [] }: ClusterSpec['spec']): boolean => hosts.some(({ role }) => role === 'node')

/** Bootstraps a cluster with one master. Safe to repeat until it succeeds. */
export async function bootstrapCluster(context: StepContext, names: readonly string[]): Promise<void> {
  const [first] = hostsNamed(context, names)
  if (!first) return
  const { host, name } = first
  const { metadata, spec } = context.cluster
  const endpoint = { name: endpointName(metadata.name), port: spec.api.port }
  const address = await ownAddress(host, first.address)
  const imageTag = etcdImageTag(spec.kubernetesVersion)
  const preferred = {
    apiVersion: 'kubeadm.k8s.io/v1beta4',
    kind: 'ClusterConfiguration',
    clusterName: metadata.name,
    kubernetesVersion: `v${spec.kubernetesVersion}`,
    controlPlaneEndpoint: `${endpoint.name}:${endpoint.port}`,
    networking: {
      podSubnet: spec.networking.podCidr,
      serviceSubnet: spec.networking.serviceCidr,
      dnsDomain: spec.networking.clusterDomain,
    },
    // The image that `install-programs` copies. kubeadm may default to an older patch release.
    etcd: { local: imageTag ? { imageTag } : {} },
    apiServer: {
      ...hardened.apiServer,
      certSANs: [...new Set(certificateNames({ endpoint, nodes: [] }, [], spec.balancer))],
    },
    controllerManager: hardened.controllerManager,
    scheduler: hardened.scheduler,
  } satisfies ClusterConfiguration
  const configuration = await pullWithEtcdFallback(context, preferred, (one) => pullAllImages(context, one))
  await context.agents.run(host, 'name-endpoint', { name: endpoint.name, address: '127.0.0.1' })
  const documents = [
    {
      apiVersion: 'kubeadm.k8s.io/v1beta4',
      kind: 'InitConfiguration',
      localAPIEndpoint: { advertiseAddress: address, bindPort: endpoint.port },
      // Without workers, the masters have to run the pods.
      nodeRegistration: {
        ...(await registration(host, name, address, true)),
        ...(hasWorkers(spec) ? {} : { taints: [] }),
      },
    },
    configuration,
    {
      apiVersion: 'kubelet.config.k8s.io/v1beta1',
      kind: 'KubeletConfiguration',
      failCgroupV1: false,
      ...hardened.kubelet,
      cgroupDriver: driverOf(await readRuntime(host)),
    },
    // Keep the host's conntrack limits.
    {
      apiVersion: 'kubeproxy.config.k8s.io/v1alpha1',
      kind: 'KubeProxyConfiguration',
      mode: 'nftables',
      conntrack: { maxPerCore: 0, min: 0 },
    },
  ]
  await host.writeFile(kubeadmFile, configFile(documents))
  await host.run(['sh', '-c', bootstrapScript])
  await writeApiserverFiles(host, context.cluster)
  await host.run(
    ['kubeadm', 'init', '--skip-phases=preflight', '--skip-token-print', `--config=${kubeadmFile}`],
    { env: withoutProxy, timeoutMs: kubeadmTimeoutMs },
  )
  const identity = { name, address, port: endpoint.port }
  await installAddons(context, host, { configuration, identity }, kubeadmAddons)
  await startAgents(context, names)
  await host.run(['rm', '-f', bootstrapMark])
}

/** Runs before the first host changes. Hosts whose binaries Holdfast installed already have the images. */
async function pullAllImages(context: StepContext, configuration: ClusterConfiguration): Promise<void> {
  await mapLimit(context.cluster.spec.hosts ?? [], hostsAtOnce, async ({ name, address: login, role }) => {
    const host = context.hostOf(name, login)
    if (await hasOwnBinaries(host)) return
    const address = await ownAddress(host, login)
    await pullImagesOn(context, host, { name, address, isMaster: role !== 'node' }, configuration)
  })
}

/** `kubeadm join` looks for the cluster here before it uses its token. */
const clusterInfo = '/api/v1/namespaces/kube-public/configmaps/cluster-info'

/** Other masters get copies. An existing key is kept, because Secrets may be encrypted with it. */
async function writeApiserverFiles(host: Host, cluster: ClusterSpec): Promise<void> {
  const folder = await host.run(['sh', '-c', 'ls "$1" 2>/dev/null || :', 'sh', apiserverFolder])
  const there = folder.stdout.split('\n')
  const keys = { keys: [createSecretsKey()], encrypts: true }
  for (const [name, text] of Object.entries(renderApiserverFiles(cluster, keys, [clusterInfo]))) {
    if (!there.includes(name)) await host.writeFile(`${apiserverFolder}/${name}`, text)
  }
}

/** Only Holdfast puts the encryption configuration at this path. */
export const isCreatedByHoldfast = (pods: Manifests = {}): boolean =>
  encryptionFileIn(pods) === secretsKeyFile

/** @param reserves false in an adopted cluster, where the flag would override the administrator's settings */
export async function registration(
  host: Host,
  name: string,
  address: string,
  reserves: boolean,
): Promise<{ name: string; kubeletExtraArgs: Flag[] }> {
  const memoryKib = /^MemTotal:\s+(\d+)/m.exec(await host.readFile('/proc/meminfo'))?.[1] ?? 0
  const flags = { 'node-ip': address, ...(reserves && reservedResources(Number(memoryKib) * 1024)) }
  return { name, kubeletExtraArgs: Object.entries(flags).map(([flag, value]) => ({ name: flag, value })) }
}

const joinFile = '/etc/kubernetes/holdfast-join.yaml'
const discoveryFile = '/etc/kubernetes/holdfast-discovery.conf'

/** Joins hosts to the cluster, and starts their agents. */
export async function joinHosts(context: StepContext, names: readonly string[]): Promise<void> {
  await joinNodes(context, names, await context.observe())
  await startAgents(context, names)
}

/** Runs `kubeadm join` against the observed endpoint. The token is deleted afterwards. */
export async function joinNodes(
  context: StepContext,
  names: readonly string[],
  observed: ObservedCluster,
): Promise<void> {
  const { host: master, node } = workingMaster(context, observed)
  const former = await readFormerNodes(await context.api())
  const { stdout } = await master.run(['kubeadm', 'token', 'create', '--ttl=15m'], {
    env: withoutProxy,
    timeoutMs: 60_000,
  })
  const token = stdout.trim()
  try {
    await Promise.all(
      hostsNamed(context, names).map(({ name, address, host }) =>
        joinHost(context, host, {
          name,
          address,
          token,
          observed,
          via: node.address,
          taints: former.get(name)?.taints,
        }),
      ),
    )
  } finally {
    const [id = ''] = token.split('.')
    await master.run(['kubeadm', 'token', 'delete', id], { env: withoutProxy, timeoutMs: 60_000 })
  }
  // kubeadm may exit before kubelet has registered its node.
  const api = await context.api()
  for (const name of names) {
    await until(() => api.tryGet(nodePath(name)), { timeoutMs: 60_000, everyMs: 200 })
    const settings = former.get(name)
    if (settings) await returnLabels(api, name, settings)
  }
}

/** Includes credentials, because the apiserver may reject anonymous requests. */
function discoveryWith({ configMaps, endpoint }: ObservedCluster, token: string): string {
  const { clusters } = parse(configMaps['cluster-info']['kubeconfig'] ?? '') as {
    clusters: { cluster: object }[]
  }
  const name = 'join'
  return JSON.stringify({
    apiVersion: 'v1',
    kind: 'Config',
    clusters: [{ name, cluster: { ...clusters[0]?.cluster, server: urlOf(endpoint) } }],
    users: [{ name, user: { token } }],
    contexts: [{ name, context: { cluster: name, user: name } }],
    'current-context': name,
  })
}

interface Join {
  name: string
  address: string
  token: string
  observed: ObservedCluster
  /** The address of a master. */
  via: string
  /** Those of its former Node. kubelet registers with them, so that no other pods get there first. */
  taints: Taint[] | undefined
}

async function joinHost(
  { agents }: StepContext,
  host: Host,
  { name, address, token, observed, via, taints }: Join,
): Promise<void> {
  if (!observed.endpoint.existing)
    await agents.run(host, 'name-endpoint', { name: observed.endpoint.name, address: via })
  const own = await ownAddress(host, address)
  await host.writeFile(discoveryFile, discoveryWith(observed, token))
  const reserves = [...observed.facts.values()].some(({ pods }) => isCreatedByHoldfast(pods))
  const configuration = {
    apiVersion: observed.configuration.apiVersion,
    kind: 'JoinConfiguration',
    discovery: { file: { kubeConfigPath: discoveryFile }, tlsBootstrapToken: token },
    nodeRegistration: { ...(await registration(host, name, own, reserves)), ...(taints && { taints }) },
  }
  await host.writeFile(joinFile, configFile([configuration]))
  try {
    const join = ['kubeadm', 'join', '--skip-phases=preflight', '--config', joinFile] as const
    await host.run(join, { env: withoutProxy, timeoutMs: kubeadmTimeoutMs })
  } finally {
    await host.run(['rm', '-f', joinFile, discoveryFile])
  }
}
