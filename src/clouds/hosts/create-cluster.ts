import { componentVersions } from '../../assets/versions.ts'
import { apiserverFolder, renderApiserverFiles } from '../../controlplane/apiserver-files.ts'
import { hardened } from '../../controlplane/kubeadm-config.ts'
import { reservedResources } from '../../controlplane/machine-limits.ts'
import type { Host } from '../../hosts/host.ts'
import { createSecretsKey } from '../../pki/secrets-keys.ts'
import { certificateNames } from '../../plan/api-route.ts'
import type { ClusterSpec } from '../../spec/types.ts'
import { imagesService } from '../machine-archive.ts'
import { containerdConfig, kubeletUnit } from '../machine-services.ts'
import { nameEndpoint } from './endpoint.ts'
import { foundingMark } from './host-facts.ts'
import { kubectl, type SeenCluster } from './look.ts'
import { endpointName } from './plan.ts'
import { connectPods } from './pod-network.ts'
import { hostsNamed, kubeadmFile, type Work, workingMaster } from './work.ts'

const installTimeoutMs = 15 * 60_000
const kubeadmTimeoutMs = 5 * 60_000

/**
 * `kubeadm` is renamed last, so a host that has it has everything. An existing container runtime is not ours to
 * replace.
 */
const installScript = `
set -e
if [ -n "$(ls -A /var/lib/containerd 2>/dev/null)" ] && [ ! -e /opt/holdfast ]; then
  echo "this host has a container runtime already: install kubeadm, kubelet and kubectl $3 next to it, or remove it" >&2
  exit 1
fi
echo "$2  $1" | sha256sum --check --quiet
tar -xzf "$1" -C / --transform 's,^\\./opt/holdfast/bin/kubeadm$,./opt/holdfast/bin/.kubeadm,'
sync -f /opt/holdfast
rm "$1"
`

const startScript = `
set -e
systemctl daemon-reload
systemctl enable --quiet holdfast-boot containerd kubelet
systemctl start holdfast-boot
systemctl restart containerd
systemctl start ${imagesService}
mv /opt/holdfast/bin/.kubeadm /opt/holdfast/bin/kubeadm`

/** Copies Kubernetes to bare hosts, which need no internet access. */
export async function installPrograms(work: Work, names: readonly string[]): Promise<void> {
  const { kubernetesVersion } = work.cluster.spec
  const archive = '/var/lib/holdfast/machine.tar.gz'
  for (const { name, host } of hostsNamed(work, names)) {
    const { path, sha256 } = await work.programs(host, kubernetesVersion)
    work.progress(`copying to ${name}`)
    await host.upload(path, archive)
    const words = [archive, sha256, kubernetesVersion]
    await host.run(['sh', '-c', installScript, 'sh', ...words], { timeoutMs: installTimeoutMs })
    await host.writeFile('/etc/containerd/config.toml', containerdConfig(await cgroupVersion(host)))
    // Unlike on other clouds, no agent starts it.
    const unit = `${kubeletUnit}\n[Install]\nWantedBy=multi-user.target\n`
    await host.writeFile('/etc/systemd/system/kubelet.service', unit, { mode: 0o644 })
    await host.run(['sh', '-c', startScript], { timeoutMs: installTimeoutMs })
  }
}

async function cgroupVersion(host: Host): Promise<1 | 2> {
  const { stdout } = await host.run(['stat', '--file-system', '--format=%T', '/sys/fs/cgroup'])
  return stdout.trim() === 'cgroup2fs' ? 2 : 1
}

/** The address of the host in its own network, which may be another one than SSH's. */
async function ownAddress(host: Host, address: string): Promise<string> {
  const script = `ip -o -4 address | grep -qF " $1/" && echo "$1" || ip route get 192.0.2.1 | sed -n 's/.* src \\([0-9.]*\\).*/\\1/p'`
  const { stdout } = await host.run(['sh', '-c', script, 'sh', address])
  return stdout.trim()
}

const foundScript = `
set -e
if [ -e /var/lib/etcd/member ] && [ ! -e /etc/kubernetes/${foundingMark} ]; then
  echo "/var/lib/etcd has data of another cluster: move it away first" >&2
  exit 1
fi
: >/etc/kubernetes/${foundingMark}
kubeadm init --skip-phases=preflight --skip-token-print --config "$1" >/dev/null`

/** Creates a cluster with one master. Can be repeated until it is complete. */
export async function foundCluster(work: Work, names: readonly string[]): Promise<void> {
  const [first] = hostsNamed(work, names)
  if (!first) return
  const { host, name } = first
  const { metadata, spec } = work.cluster
  const endpoint = { name: endpointName(metadata.name), port: spec.api.port }
  const address = await ownAddress(host, first.address)
  await nameEndpoint(host, endpoint.name, '127.0.0.1')
  const version = await cgroupVersion(host)
  const documents = [
    {
      apiVersion: 'kubeadm.k8s.io/v1beta4',
      kind: 'InitConfiguration',
      localAPIEndpoint: { advertiseAddress: address, bindPort: endpoint.port },
      nodeRegistration: await registration(host, name, address),
    },
    {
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
      // The images that `install-programs` copies. kubeadm itself may name an older patch.
      etcd: { local: { imageTag: `${componentVersions(spec.kubernetesVersion).etcd}-0` } },
      apiServer: {
        ...hardened.apiServer,
        certSANs: certificateNames({ endpoint, nodes: [] }, [], spec.balancer),
      },
      controllerManager: hardened.controllerManager,
      scheduler: hardened.scheduler,
    },
    {
      apiVersion: 'kubelet.config.k8s.io/v1beta1',
      kind: 'KubeletConfiguration',
      cgroupDriver: version === 2 ? 'systemd' : 'cgroupfs',
      failCgroupV1: false,
      ...hardened.kubelet,
    },
    // The host's own limits of connection tracking stay.
    {
      apiVersion: 'kubeproxy.config.k8s.io/v1alpha1',
      kind: 'KubeProxyConfiguration',
      mode: 'nftables',
      conntrack: { maxPerCore: 0, min: 0 },
    },
  ]
  const text = documents.map((document) => JSON.stringify(document)).join('\n---\n')
  await host.writeFile(kubeadmFile, text)
  await writeApiserverFiles(host, work.cluster)
  await host.run(['sh', '-c', foundScript, 'sh', kubeadmFile], { timeoutMs: kubeadmTimeoutMs })
  await connectPods(work)
  await host.run(['rm', '-f', `/etc/kubernetes/${foundingMark}`])
}

/** `kubeadm join` looks for the cluster here before it uses its token. */
const clusterInfo = '/api/v1/namespaces/kube-public/configmaps/cluster-info'

/** Other masters get copies. A key that exists is kept, because Secrets may be encrypted with it. */
async function writeApiserverFiles(host: Host, cluster: ClusterSpec): Promise<void> {
  const folder = await host.run(['sh', '-c', 'ls "$1" 2>/dev/null || :', 'sh', apiserverFolder])
  const there = folder.stdout.split('\n')
  const keys = { keys: [createSecretsKey()], encrypts: true }
  for (const [name, text] of Object.entries(renderApiserverFiles(cluster, keys, [clusterInfo]))) {
    if (!there.includes(name)) await host.writeFile(`${apiserverFolder}/${name}`, text)
  }
}

async function registration(host: Host, name: string, address: string): Promise<object> {
  const memoryKib = /^MemTotal:\s+(\d+)/m.exec(await host.readFile('/proc/meminfo'))?.[1] ?? 0
  const flags = { 'node-ip': address, ...reservedResources(Number(memoryKib) * 1024) }
  return { name, kubeletExtraArgs: Object.entries(flags).map(([flag, value]) => ({ name: flag, value })) }
}

const joinFile = '/etc/kubernetes/holdfast-join.yaml'
const discoveryFile = '/etc/kubernetes/holdfast-discovery.conf'

/** Makes hosts nodes of the cluster. The token is valid for this only. */
export async function joinHosts(work: Work, names: readonly string[]): Promise<void> {
  const seen = await work.look()
  const { host: master, node } = workingMaster(work, seen)
  const info = [
    '--namespace=kube-public',
    'get',
    'configmap',
    'cluster-info',
    '-o',
    'jsonpath={.data.kubeconfig}',
  ]
  const discovery = await kubectl(master, info)
  const { stdout } = await master.run(['kubeadm', 'token', 'create', '--ttl=15m'], { timeoutMs: 60_000 })
  const token = stdout.trim()
  try {
    await Promise.all(
      hostsNamed(work, names).map(({ name, address, host }) =>
        joinHost(host, { name, address, token, discovery, seen, via: node.address }),
      ),
    )
  } finally {
    const [id = ''] = token.split('.')
    await master.run(['kubeadm', 'token', 'delete', id], { timeoutMs: 60_000 })
  }
  await connectPods(work)
}

interface Join {
  name: string
  address: string
  token: string
  discovery: string
  seen: SeenCluster
  /** The address of a master. */
  via: string
}

async function joinHost(host: Host, { name, address, token, discovery, seen, via }: Join): Promise<void> {
  await nameEndpoint(host, seen.endpoint.name, via)
  const own = await ownAddress(host, address)
  await host.writeFile(discoveryFile, discovery)
  const configuration = {
    apiVersion: seen.configuration.apiVersion,
    kind: 'JoinConfiguration',
    discovery: { file: { kubeConfigPath: discoveryFile }, tlsBootstrapToken: token },
    nodeRegistration: await registration(host, name, own),
  }
  await host.writeFile(joinFile, JSON.stringify(configuration))
  try {
    const join = ['kubeadm', 'join', '--skip-phases=preflight', '--config', joinFile] as const
    await host.run(join, { timeoutMs: kubeadmTimeoutMs })
  } finally {
    await host.run(['rm', '-f', joinFile, discoveryFile])
  }
}
