import type { Problem } from '../../common/errors.ts'
import { type HostNode, isMaster } from '../../plan/host-node.ts'
import { clusterWithDefaults, hostsZone } from '../../spec/defaults.ts'
import { API_VERSION, type BalancerSpec, type ClusterSpec, type HostSpec } from '../../spec/types.ts'
import type { SeenCluster } from './look.ts'

/** etcd 3.5 may have stored promotions wrongly, and kubeadm installs 3.6 since Kubernetes 1.34. */
const oldestMinor = 34

export function adoptionProblems({ configuration, facts, nodes }: SeenCluster): Problem[] {
  const error = (message: string, remedy: string): Problem => ({
    severity: 'error',
    path: 'cluster',
    message,
    remedy,
  })
  const problems: Problem[] = []
  const [, minor = '0'] = /^v?1\.(\d+)\./.exec(configuration.kubernetesVersion) ?? []
  if (Number(minor) < oldestMinor)
    problems.push(
      error(
        `it runs Kubernetes ${configuration.kubernetesVersion}, and Holdfast needs 1.${oldestMinor} or later`,
        'Upgrade it with `kubeadm upgrade` first.',
      ),
    )
  if (configuration.etcd?.external)
    problems.push(
      error(
        'its etcd was not set up by kubeadm',
        'Holdfast can only manage etcd as a static pod of kubeadm.',
      ),
    )
  for (const node of nodes.filter(isMaster)) {
    const missing = ['pki/ca.key', 'pki/etcd/ca.key', 'pki/front-proxy-ca.key', 'pki/sa.key'].filter(
      (file) => !facts.get(node.name)?.files.includes(file),
    )
    if (missing.length > 0)
      problems.push(
        error(
          `${node.name} lacks ${missing.join(', ')}, so no certificates can be issued for other masters`,
          'Put the keys into /etc/kubernetes first.',
        ),
      )
  }
  for (const { name, unreachable } of nodes)
    if (unreachable) problems.push({ severity: 'warning', path: name, message: `${name}: ${unreachable}` })
  return problems
}

/** What workers use for the API, if it was chosen from another computer. */
function balancerOf(nodes: readonly HostNode[]): { balancer?: BalancerSpec } {
  const gateway = nodes.find((node) => node.gateway)
  const { kind, address } = gateway?.gateway ?? {}
  if (kind === 'nginx' && gateway) return { balancer: { kind, host: gateway.name } }
  if (kind === 'vip' && address) return { balancer: { kind, address } }
  // An administrator may have named a master's second address, which is no load balancer.
  if (!nodes.some(({ targets }) => targets.length > 0)) return {}
  const known = ['127.0.0.1', ...nodes.map((node) => node.address)]
  const [other] = nodes.flatMap(({ endpointAddress = '127.0.0.1' }) =>
    known.includes(endpointAddress) ? [] : [endpointAddress],
  )
  return other ? { balancer: { kind: 'external', address: other } } : {}
}

/** The declaration of a cluster that kubeadm made, from what was seen of it. */
export function declarationOf(
  cluster: string,
  { configuration, nodes }: SeenCluster,
  connect: (name: string, address: string) => Omit<HostSpec, 'name' | 'role'>,
): ClusterSpec {
  const { podSubnet, serviceSubnet, dnsDomain } = configuration.networking ?? {}
  const hosts = nodes.map((node): HostSpec => {
    const role = isMaster(node) ? 'master' : 'node'
    return { name: node.name, ...connect(node.name, node.address), role }
  })
  return clusterWithDefaults({
    apiVersion: API_VERSION,
    kind: 'Cluster',
    metadata: { name: cluster },
    spec: {
      cloud: 'hosts',
      kubernetesVersion: configuration.kubernetesVersion,
      zones: [hostsZone],
      networking: {
        kind: 'cni',
        ...(podSubnet ? { podCidr: podSubnet } : {}),
        ...(serviceSubnet ? { serviceCidr: serviceSubnet } : {}),
        ...(dnsDomain ? { clusterDomain: dnsDomain } : {}),
      },
      addons: { storage: false, loadBalancer: false, metricsServer: false },
      hosts,
      ...balancerOf(nodes),
    },
  })
}
