import type { ClusterConfiguration } from '../../../src/clouds/hosts/cluster-configuration.ts'
import { type HostFacts, parseHostFacts } from '../../../src/clouds/hosts/host-facts.ts'
import type { SeenCluster } from '../../../src/clouds/hosts/look.ts'
import { newNode } from '../../../src/clouds/hosts/plan.ts'
import type { Problem } from '../../../src/common/errors.ts'
import { type HostNode, masterManifests } from '../../../src/plan/host-node.ts'

export const configurationWith = (more: Partial<ClusterConfiguration> = {}): ClusterConfiguration => ({
  apiVersion: 'kubeadm.k8s.io/v1beta4',
  kind: 'ClusterConfiguration',
  kubernetesVersion: 'v1.37.3',
  ...more,
})

export const master: Partial<HostNode> = {
  member: 'voter',
  manifests: masterManifests,
  isPrepared: true,
  isMarked: true,
  isTainted: true,
}

export interface Shape extends Partial<Omit<SeenCluster, 'nodes' | 'facts'>> {
  nodes?: Record<string, Partial<HostNode>>
  facts?: Record<string, Partial<HostFacts>>
}

const keys = ['pki/ca.key', 'pki/etcd/ca.key', 'pki/front-proxy-ca.key', 'pki/sa.key']

/** As kubeadm leaves the master `a` at 10.0.0.1 and the workers `b`, `c` and `d`, except for what the shape says. */
export function seenWith({ nodes: changed = {}, facts = {}, ...more }: Shape = {}): SeenCluster {
  const nodes = [...'abcd'].map((name, at) => ({
    ...newNode({ name, address: `10.0.0.${at + 1}` }),
    ...(name === 'a' ? master : {}),
    ...changed[name],
  }))
  const factsOf = ({ name, address }: HostNode): [string, HostFacts] => [
    name,
    { ...parseHostFacts(''), hostname: name, addresses: ['127.0.0.1', address], files: keys, ...facts[name] },
  ]
  return {
    version: '1.37.3',
    configuration: configurationWith(),
    server: 'https://10.0.0.1:6443',
    endpoint: { name: 'api.shop.internal', port: 6443 },
    apiserverPort: 6443,
    usingOldAddress: ['kubeadm'],
    members: [{ id: '1', name: 'a', isLearner: false, peerUrls: ['https://10.0.0.1:2380'] }],
    nodes,
    facts: new Map(nodes.filter(({ unreachable }) => !unreachable).map(factsOf)),
    ...more,
  }
}

export const said = (problems: readonly Problem[]): string =>
  problems
    .map(({ severity, path, message, remedy }) => `${severity} ${path}: ${message}. ${remedy}`)
    .join('\n')
