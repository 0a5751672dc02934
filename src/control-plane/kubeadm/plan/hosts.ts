import { certificateNames } from '../../../core/plan/api-route.ts'
import { type ConvertStep, planConversion } from '../../../core/plan/convert.ts'
import { type HostNode, type HostsCluster, masterManifests, newNode } from '../../../core/plan/host-node.ts'
import { hasSpares, masterNames, mastersAmong, poolAmong } from '../../../spec/host-roles.ts'
import type { ClusterSpec, CurrentHost, HostSpec } from '../../../spec/types.ts'
import type { HostFacts } from '../host/facts.ts'
import { endpointName } from '../observe/endpoint-choice.ts'

/**
 * Plans the steps to reach these masters and nodes. A new cluster is bootstrapped with one master and grows like
 * any other, so the later steps are planned against the state that the bootstrap will leave. Pure.
 */
export function planHosts(
  { metadata, spec }: ClusterSpec<CurrentHost>,
  observed: HostsCluster | undefined,
  facts: ReadonlyMap<string, HostFacts>,
): ConvertStep[] {
  const hosts = spec.hosts ?? []
  const [first] = mastersAmong(hosts)
  if (!first) return []
  const present = observed?.nodes.map(({ name }) => name) ?? []
  const missing = hosts.filter(({ name }) => !present.includes(name))
  const steps: ConvertStep[] = []
  const voters = observed?.nodes.filter(({ member }) => member === 'voter').length ?? 0
  const bare = missing.filter(({ name }) => !facts.get(name)?.hasKubeadm)
  const add = (
    action: ConvertStep['action'],
    some: readonly HostSpec[],
    reason: string,
    votersAfter: number,
  ) => {
    const names = some.map(({ name }) => name)
    if (names.length > 0) steps.push({ action, nodes: names, where: names.join(', '), reason, votersAfter })
  }
  add(
    'install-programs',
    bare,
    `containerd, kubelet and images for Kubernetes ${spec.kubernetesVersion}`,
    voters,
  )
  const bootstrapper = observed ? [] : [first]
  add('found-cluster', bootstrapper, 'bootstraps the first master with kubeadm', Math.max(1, voters))
  const joining = missing.filter((host) => !bootstrapper.includes(host))
  add('join-hosts', joining, 'join as workers', Math.max(1, voters))
  const later = observed ?? afterBootstrap(metadata.name, spec, first)
  const pool = hasSpares(hosts) ? poolAmong(hosts).map(({ name }) => name) : []
  const nodes = [...later.nodes, ...joining.map((host) => newNode(host))].map(
    (node): HostNode => (pool.includes(node.name) ? { ...node, isInPool: true } : node),
  )
  return [...steps, ...planConversion({ ...later, nodes }, masterNames(hosts), spec.balancer)]
}

/** The state after `found-cluster`. */
function afterBootstrap(
  cluster: string,
  { api, balancer }: ClusterSpec['spec'],
  first: HostSpec,
): HostsCluster {
  const endpoint = { name: endpointName(cluster), port: api.port }
  const master: HostNode = {
    ...newNode(first),
    member: 'voter',
    isPrepared: true,
    manifests: masterManifests,
    isMarked: true,
    isTainted: true,
    canBootstrapEtcd: true,
    endpointAddress: '127.0.0.1',
  }
  const alone = { endpoint, usingOldAddress: ['kubeadm'], nodes: [master] }
  return {
    ...alone,
    nodes: [{ ...master, certificateNames: certificateNames(alone, [first.name], balancer) }],
  }
}
