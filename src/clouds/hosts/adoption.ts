import type { Problem } from '../../common/errors.ts'
import { type HostNode, isMaster } from '../../plan/host-node.ts'
import { clusterWithDefaults, hostsZone } from '../../spec/defaults.ts'
import { API_VERSION, type BalancerSpec, type ClusterSpec, type HostSpec } from '../../spec/types.ts'
import { addressProblems } from './address-problems.ts'
import type { SeenCluster } from './look.ts'

/** etcd 3.5 may have stored promotions wrongly, and kubeadm installs 3.6 since Kubernetes 1.34. */
const oldestMinor = 34

export function adoptionProblems(seen: SeenCluster): Problem[] {
  const { configuration, facts, nodes } = seen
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
  const mismatched = addressProblems(seen)
  problems.push(...mismatched)
  if (mismatched.length === 0 && !nodes.some(isMaster)) problems.push(noMaster(nodes))
  for (const { name, unreachable } of nodes)
    if (unreachable) problems.push({ severity: 'warning', path: name, message: `${name}: ${unreachable}` })
  return problems
}

function noMaster(nodes: readonly HostNode[]): Problem {
  const silent = nodes.filter(({ member }) => member).map(({ name, address }) => `${name} (${address})`)
  const problem = { severity: 'error', path: 'cluster' } as const
  if (silent.length === 0)
    return {
      ...problem,
      message: 'no node has the address of a member of etcd, so none would be recorded as a master',
      remedy: "Start kubelet on the master, with `--node-ip` set to the address in etcd's manifest.",
    }
  return {
    ...problem,
    message: `SSH reaches no master at its node's address: ${silent.join(', ')}`,
    remedy:
      'Holdfast logs in to each node at its InternalIP, so settings for an alias in ~/.ssh/config do not apply. Pass --user, --port and --identity. If this computer has no route there, also pass the master as --jump.',
  }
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
    // Nothing is known about the manifests of a silent master.
    const role = isMaster(node) || (node.member === 'voter' && node.unreachable) ? 'master' : 'node'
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
