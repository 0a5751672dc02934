import { renderEtcdPod } from '../../../src/kube/etcd/static-pod.ts'
import { withMasters } from '../../../src/kube/kubeadm/cluster-configuration.ts'

/*
 * What the API of each distribution shows, as far as `inspect` reads it. These were written from:
 *
 *   kubeadm    cmd/kubeadm/app/phases in Kubernetes 1.37
 *   Kubespray  docs/operations/ha-mode.md, and nginx-proxy.manifest.j2 of the role kubernetes/node
 *   kops       nodeup/pkg/model/kube_proxy.go, and a pod of etcd-manager
 *   k3s        pkg/etcd, pkg/nodeconfig and pkg/agent/proxy
 *   RKE2       pkg/staticpod, and k3s, which it embeds
 *   Talos      the test data of internal/app/machined/pkg/controllers/k8s, and the page on KubePrism
 */

/** A case. master-N has the address 10.0.0.N, and worker-N 10.0.1.N. */
export interface Described {
  cluster: keyof typeof distributions
  /** `NAME:ZONE`, separated by spaces. */
  nodes?: string
  version?: string
  /** Of every node. */
  labels?: Record<string, string>
  /** Where kubeadm's ConfigMaps point. */
  endpoint?: string
  /** Nodes that no longer report. */
  notReady?: string[]
  /** By node: why its kubelet reports `Ready=False`. */
  kubeletErrors?: Record<string, string>
  /** As `NAME-NODE`. */
  brokenPods?: string[]
  /** Of every master. */
  annotations?: Record<string, string>
  dns?: string[]
  /** By `COMPONENT NODE`. */
  flags?: Record<string, string[]>
  /** By node. */
  versions?: Record<string, string>
  /** The container of a pod network, and the data of its ConfigMap `network`. */
  network?: { container: object; data?: object }
  /** When an administrator last edited the ConfigMap kube-proxy. All pods started in 2026-01. */
  kubeProxyEdited?: string
  kubeVip?: string[]
  /** `on` has nodes or addresses. */
  webhooks?: { name: string; on?: string[]; url?: string; externalName?: string; fields?: object }[]
  aggregated?: { name: string; on: string[]; down?: string }[]
  /** By name: expected, healthy and desired pods. */
  budgets?: Record<string, [number, number, number]>
  metrics?: string[]
  /** For `--exec`: etcd's members besides those on the masters, and the host of each kubelet that has another one. */
  leftover?: object[]
  etcdStatus?: object
  kubelets?: Record<string, string>
}

export const addressOf = (node: string): string =>
  /^\d/.test(node) ? node : `10.0.${node.startsWith('master') ? 0 : 1}.${node.split('-')[1]}`

const ready = (isReady = true) => [{ type: 'Ready', status: isReady ? 'True' : 'Unknown' }]
const kubeconfigFor = (host: string, port = 6443) =>
  `clusters:\n- cluster:\n    server: https://${host}:${port}\n`
const role = (name: string) => ({ [`node-role.kubernetes.io/${name}`]: '' })

function start(described: Described) {
  const { version = 'v1.37.3', notReady = [] } = described
  const places = (described.nodes ?? 'master-1:a master-2:b master-3:c worker-1:a worker-2:b').split(' ')
  const nodes = places.map((place) => {
    const [name, zone] = place.split(':')
    const isMaster = name.startsWith('master')
    const message = described.kubeletErrors?.[name]
    return {
      metadata: {
        name,
        annotations: isMaster ? described.annotations : undefined,
        labels: {
          ...(zone && { 'topology.kubernetes.io/zone': zone }),
          ...(isMaster && role('control-plane')),
          ...described.labels,
        },
      },
      spec: {
        taints: isMaster ? [{ key: 'node-role.kubernetes.io/control-plane', effect: 'NoSchedule' }] : [],
      },
      status: {
        conditions: message ? [{ type: 'Ready', status: 'False', message }] : ready(!notReady.includes(name)),
        addresses: [{ type: 'InternalIP', address: addressOf(name) }],
        nodeInfo: { kubeletVersion: described.versions?.[name] ?? version, osImage: 'Debian' },
      },
    }
  })
  const all = nodes.map(({ metadata }) => metadata.name)
  const pods = []
  const objects: Record<string, object> = {}
  const pod = (name: string, node: string, metadata: object, spec: object) =>
    pods.push({
      metadata: { name: `${name}-${node}`, namespace: 'kube-system', ...metadata },
      spec: { nodeName: node, hostNetwork: true, ...spec },
      status: {
        conditions: ready(!described.brokenPods?.includes(`${name}-${node}`)),
        containerStatuses: [{ state: { running: { startedAt: '2026-01-02T00:00:00Z' } } }],
      },
    })
  return {
    described,
    version,
    nodes,
    all,
    masters: all.filter((name) => name.startsWith('master')),
    workers: all.filter((name) => !name.startsWith('master')),
    endpoint: described.endpoint ?? '10.0.0.100',
    pods,
    objects,
    pod,
    staticPod(name: string, node: string, command: string[], labels = {}) {
      const image = `example.com/${name}:${name.startsWith('etcd') ? '3.6.5' : (described.versions?.[node] ?? version)}`
      const containers = [
        { name, image, command: [...command, ...(described.flags?.[`${name} ${node}`] ?? [])] },
      ]
      pod(name, node, { labels, annotations: { 'kubernetes.io/config.mirror': '1' } }, { containers })
    },
    daemonSet(name: string, on: string[], container: object, volumes: object[] = []) {
      const metadata = { labels: { 'k8s-app': name }, ownerReferences: [{ kind: 'DaemonSet', name }] }
      for (const node of on) pod(name, node, metadata, { containers: [{ name, ...container }], volumes })
    },
    configMap(name: string, data: object, { namespace = 'kube-system', time = '2026-01-01T00:00:00Z' } = {}) {
      const managedFields = [{ manager: 'kubectl', time, fieldsV1: { 'f:data': {} } }]
      objects[`/api/v1/namespaces/${namespace}/configmaps/${name}`] = {
        metadata: { name, managedFields },
        data,
      }
    },
    label(labels: object) {
      for (const { metadata } of nodes) Object.assign(metadata.labels, labels)
    },
  }
}

type Cluster = ReturnType<typeof start>

function controlPlane(cluster: Cluster, own = (_node: string) => ['--etcd-servers=https://127.0.0.1:2379']) {
  for (const node of cluster.masters) {
    cluster.staticPod('kube-apiserver', node, [
      'kube-apiserver',
      `--advertise-address=${addressOf(node)}`,
      ...own(node),
    ])
    for (const name of ['kube-controller-manager', 'kube-scheduler'])
      cluster.staticPod(name, node, [name, '--leader-elect=true'])
  }
}

function stackedEtcd(cluster: Cluster) {
  for (const node of cluster.masters)
    cluster.staticPod('etcd', node, [
      'etcd',
      `--name=${node}`,
      `--advertise-client-urls=https://${addressOf(node)}:2379`,
      `--initial-advertise-peer-urls=https://${addressOf(node)}:2380`,
      `--listen-client-urls=https://127.0.0.1:2379,https://${addressOf(node)}:2379`,
      '--cert-file=/etc/kubernetes/pki/etcd/server.crt',
      '--key-file=/etc/kubernetes/pki/etcd/server.key',
      '--trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt',
    ])
}

function kubeadmObjects(cluster: Cluster, { proxyHost = cluster.endpoint, edit = (given) => given } = {}) {
  const { endpoint, described } = cluster
  const configuration = { apiVersion: 'kubeadm.k8s.io/v1beta4', controlPlaneEndpoint: `${endpoint}:6443` }
  cluster.configMap('kubeadm-config', { ClusterConfiguration: JSON.stringify(edit(configuration)) })
  cluster.configMap('cluster-info', { kubeconfig: kubeconfigFor(endpoint) }, { namespace: 'kube-public' })
  cluster.configMap(
    'kube-proxy',
    { 'kubeconfig.conf': kubeconfigFor(proxyHost) },
    { time: described.kubeProxyEdited },
  )
  cluster.daemonSet('kube-proxy', cluster.all, {}, [{ configMap: { name: 'kube-proxy' } }])
}

function rancher(cluster: Cluster, suffix: string, hasEtcd = true) {
  for (const { metadata, status } of cluster.nodes) {
    status.nodeInfo.kubeletVersion += suffix
    if (!hasEtcd || !cluster.masters.includes(metadata.name)) continue
    Object.assign(metadata.labels, role('etcd'))
    status.conditions.push({ type: 'EtcdIsVoter', status: 'True' })
  }
}

function staticKubeProxy(cluster: Cluster, ...flags: string[]) {
  for (const node of cluster.all) cluster.staticPod('kube-proxy', node, flags, { 'k8s-app': 'kube-proxy' })
}

const distributions = {
  kubeadm(cluster: Cluster) {
    controlPlane(cluster)
    stackedEtcd(cluster)
    kubeadmObjects(cluster)
  },
  /** etcd is a service of systemd on the masters. */
  kubespray(cluster: Cluster) {
    const servers = cluster.masters.map((node) => `https://${addressOf(node)}:2379`)
    controlPlane(cluster, (node) => [
      `--etcd-servers=${servers}`,
      `--etcd-certfile=/etc/ssl/etcd/ssl/node-${node}.pem`,
    ])
    for (const node of cluster.workers)
      cluster.staticPod('nginx-proxy', node, [], { 'k8s-app': 'kube-nginx' })
    cluster.endpoint = '10.0.0.1'
    kubeadmObjects(cluster, { proxyHost: '127.0.0.1' })
  },
  'external-etcd'(cluster: Cluster) {
    controlPlane(cluster, () => [`--etcd-servers=${[1, 2, 3].map((last) => `https://10.0.2.${last}:2379`)}`])
    kubeadmObjects(cluster)
  },
  kops(cluster: Cluster) {
    cluster.label({ 'kops.k8s.io/instancegroup': 'group' })
    controlPlane(cluster, () => ['--etcd-servers=https://127.0.0.1:4001', '--secure-port=443'])
    for (const node of cluster.masters)
      for (const name of ['main', 'events'])
        cluster.staticPod(`etcd-manager-${name}`, node, [
          '/bin/sh',
          '-c',
          'exec /etcd-manager --containerized=true',
        ])
    staticKubeProxy(cluster, '--kubeconfig=/var/lib/kube-proxy/kubeconfig')
  },
  k3s: (cluster: Cluster) => rancher(cluster, '+k3s1'),
  'k3s-without-etcd': (cluster: Cluster) => rancher(cluster, '+k3s1', false),
  rke2(cluster: Cluster) {
    rancher(cluster, '+rke2r1')
    controlPlane(cluster)
    for (const node of cluster.masters)
      cluster.staticPod('etcd', node, ['etcd', '--config-file=/var/lib/rancher/rke2/server/db/etcd/config'])
    staticKubeProxy(cluster, '--kubeconfig=/var/lib/rancher/rke2/agent/kubeproxy.kubeconfig')
  },
  /** etcd is a service of Talos. */
  talos(cluster: Cluster) {
    for (const { status } of cluster.nodes) status.nodeInfo.osImage = 'Talos (v1.13.0)'
    controlPlane(cluster)
    const { endpoint } = cluster.described
    cluster.configMap('kubeconfig-in-cluster', {
      kubeconfig: endpoint ? kubeconfigFor(endpoint) : kubeconfigFor('127.0.0.1', 7445),
    })
    cluster.daemonSet('kube-proxy', cluster.all, {}, [{ configMap: { name: 'kubeconfig-in-cluster' } }])
  },
  openshift(cluster: Cluster) {
    cluster.label({ 'node.openshift.io/os_id': 'rhcos' })
    const annotations = { 'kubernetes.io/config.mirror': '1' }
    for (const node of cluster.masters)
      for (const name of ['etcd', 'kube-apiserver', 'kube-controller-manager', 'kube-scheduler']) {
        const namespace = `openshift-${name}`
        const containers = [{ name, command: ['/bin/bash', '-ec', `exec ${name}`] }]
        cluster.pod(
          name === 'kube-scheduler' ? namespace : name,
          node,
          { namespace, annotations },
          { containers },
        )
      }
    const labels = { 'dns.operator.openshift.io/daemonset-dns': 'default' }
    for (const node of cluster.all)
      cluster.pod('dns-default', node, { namespace: 'openshift-dns', labels }, { containers: [{}] })
  },
  managed(cluster: Cluster) {
    cluster.configMap('kube-proxy', { kubeconfig: kubeconfigFor('api.provider.example', 443) })
    cluster.daemonSet('kube-proxy', cluster.all, {}, [{ configMap: { name: 'kube-proxy' } }])
  },
  aks(cluster: Cluster) {
    cluster.label({ 'kubernetes.azure.com/cluster': 'shop' })
    for (const { metadata, spec } of cluster.nodes)
      Object.assign(spec, { providerID: `azure:///${metadata.name}` })
  },
  /** As with k0s, the control plane is on machines that are no nodes. */
  hidden() {},
  /** The local cloud and AWS. */
  'holdfast-seats'(cluster: Cluster) {
    cluster.label({ 'holdfast.dev/group': 'group' })
    controlPlane(cluster)
    for (const [index, node] of cluster.masters.entries())
      for (const etcd of ['main', 'events'] as const) {
        const member = {
          cluster: 'shop',
          etcd,
          seat: 'abcde'[index],
          address: addressOf(node),
          token: 'token',
        }
        const files = { dataDir: '/data', pkiDir: '/pki', quotaBytes: 2 ** 33 }
        const first = { initialCluster: {}, initialState: 'existing' } as const
        const places = { image: 'etcd:3.6.5', hostDataDir: '/data', hostPkiDir: '/pki' }
        const { metadata, spec } = JSON.parse(
          renderEtcdPod({ ...places, member: { ...member, ...files, ...first } }),
        )
        cluster.pod(metadata.name, node, { annotations: { 'kubernetes.io/config.mirror': '1' } }, spec)
      }
    kubeadmObjects(cluster)
  },
  'holdfast-hosts'(cluster: Cluster) {
    controlPlane(cluster)
    stackedEtcd(cluster)
    const endpoint = { name: cluster.endpoint, port: 6443 }
    kubeadmObjects(cluster, { edit: (given) => withMasters(given, endpoint, [endpoint.name, '127.0.0.1']) })
  },
}

function addServices({ described, objects }: Cluster) {
  const { webhooks = [], aggregated = [] } = described
  const service = (name: string, on: string[] = []) => {
    const endpoints = on.map((one) => ({
      addresses: [addressOf(one)],
      ...(/^\d/.test(one) ? {} : { nodeName: one }),
    }))
    objects[`/apis/discovery.k8s.io/v1/namespaces/${name}/endpointslices`] = [{ endpoints }]
    return { namespace: name, name }
  }
  const admission = '/apis/admissionregistration.k8s.io/v1'
  objects[`${admission}/validatingwebhookconfigurations`] = webhooks.map(
    ({ name, on, url, externalName, fields }) => {
      objects[`/api/v1/namespaces/${name}/services/${name}`] = { spec: { externalName } }
      const clientConfig = url ? { url } : { service: service(name, on) }
      return {
        webhooks: [
          { name, failurePolicy: 'Fail', rules: [{ resources: ['pods'] }], clientConfig, ...fields },
        ],
      }
    },
  )
  objects[`${admission}/mutatingwebhookconfigurations`] = []
  objects['/apis/apiregistration.k8s.io/v1/apiservices'] = [
    { metadata: { name: 'v1.apps' }, spec: {} },
    ...aggregated.map(({ name, on, down }) => ({
      metadata: { name: `v1.${name}` },
      spec: { service: service(name, on) },
      status: {
        conditions: [
          {
            type: 'Available',
            status: down ? 'False' : 'True',
            reason: 'FailedDiscoveryCheck',
            message: down,
          },
        ],
      },
    })),
  ]
}

/** The objects and lists by path, and what the cluster answers with `--exec`. */
export function clusterOf(described: Described) {
  const cluster = start(described)
  const { pods, nodes, objects, workers, masters } = cluster
  distributions[described.cluster](cluster)
  const dns = {
    labels: { 'k8s-app': 'kube-dns' },
    ownerReferences: [{ kind: 'ReplicaSet', name: 'coredns' }],
  }
  for (const node of described.dns ?? workers.slice(0, 2))
    cluster.pod('coredns', node, dns, { containers: [{}] })
  if (described.network) {
    cluster.configMap('network', described.network.data ?? {})
    cluster.daemonSet('network', cluster.all, described.network.container, [
      { hostPath: { path: '/etc/cni/net.d' } },
    ])
  }
  const env = Object.entries({ cp_enable: 'true', address: cluster.endpoint }).map(([name, value]) => ({
    name,
    value,
  }))
  cluster.daemonSet('kube-vip', described.kubeVip ?? [], { image: 'example.com/kube-vip:v1', env })
  addServices(cluster)
  Object.assign(objects, {
    '/api/v1/nodes': nodes,
    '/api/v1/pods': pods,
    '/api/v1/namespaces/default/services/kubernetes': { spec: { clusterIPs: ['10.96.0.1'] } },
    '/apis/policy/v1/poddisruptionbudgets': Object.entries(described.budgets ?? {}).map(
      ([name, [expectedPods, currentHealthy, desiredHealthy]]) => ({
        metadata: { namespace: 'shop', name },
        status: {
          expectedPods,
          currentHealthy,
          desiredHealthy,
          disruptionsAllowed: Math.max(0, currentHealthy - desiredHealthy),
        },
      }),
    ),
  })
  const members = masters.map((node, index) => {
    const host =
      described.cluster === 'holdfast-seats' ? `${'abcde'[index]}.main.shop.internal` : addressOf(node)
    return { name: node, peerURLs: [`https://${host}:2380`], clientURLs: [`https://${host}:2379`] }
  })
  return {
    version: cluster.version,
    objects,
    metrics(path: string): string[] {
      const node = /nodes\/(.*)\/proxy/.exec(path)?.[1]
      if (!node)
        return described.metrics ?? ['apiserver_storage_size_bytes{storage_cluster_id="etcd-0"} 4.1e+06']
      return [
        'rest_client_requests_total{code="200",host="10.0.0.1:6443",method="GET"} 900',
        `rest_client_requests_total{code="200",host="${described.kubelets?.[node] ?? cluster.endpoint}:6443",method="PUT"} 50`,
      ]
    },
    /** @throws for a member that is down */
    etcdctl(command: readonly string[]): string {
      if (command.includes('member'))
        return JSON.stringify({ members: [...members, ...(described.leftover ?? [])] })
      const member = members.find(({ clientURLs }) => command.includes(`--endpoints=${clientURLs}`))
      if (!member || described.notReady?.includes(member.name)) throw new Error('context deadline exceeded')
      return JSON.stringify([{ Status: { dbSize: 4_100_000, ...described.etcdStatus } }])
    },
  }
}
