import { reportIn } from '../../kube/api/node-report.ts'
import { condition, isReady, type Node } from '../../kube/api/objects.ts'
import { masterLabel } from '../../kube/kubeadm/nodes.ts'
import { controlPlaneComponents, type NodeFacts } from './facts.ts'

/** Label prefixes that identify a managed service's nodes, as opposed to other machines in the same cloud. */
export const providerLabels: Record<string, string> = {
  'Amazon EKS': 'eks.amazonaws.com/',
  GKE: 'cloud.google.com/gke-',
  AKS: 'kubernetes.azure.com/cluster',
  DigitalOcean: 'doks.digitalocean.com/',
  Linode: 'lke.linode.com/',
  Scaleway: 'k8s.scaleway.com/kapsule',
  'Oracle OKE': 'oke.oraclecloud.com/',
  'IBM Cloud': 'ibm-cloud.kubernetes.io/worker-pool-',
}

const distributionLabels = { kops: 'kops.k8s.io/', Holdfast: 'holdfast.dev/group', ...providerLabels }

function distributionOf({ metadata, status }: Node): string | undefined {
  const { kubeletVersion = '', osImage = '' } = status?.nodeInfo ?? {}
  if (kubeletVersion.includes('+k3s')) return 'k3s'
  if (kubeletVersion.includes('+rke2')) return 'RKE2'
  if (osImage.startsWith('Talos')) return 'Talos'
  const labels = Object.keys(metadata?.labels ?? {})
  return Object.entries(distributionLabels).find(([, start]) =>
    labels.some((one) => one.startsWith(start)),
  )?.[0]
}

function zoneOf({ metadata, spec }: Node): string | undefined {
  const { labels = {} } = metadata ?? {}
  const zone = labels['topology.kubernetes.io/zone'] || labels['failure-domain.beta.kubernetes.io/zone']
  // Azure labels a non-zonal machine with its fault domain number, which only identifies a rack.
  const isFaultDomain = spec?.providerID?.startsWith('azure://') && /^\d+$/.test(zone ?? '')
  return zone && !isFaultDomain ? zone : undefined
}

/** RKE 1 writes `controlplane`. */
const masterLabels = [masterLabel, 'node-role.kubernetes.io/master', 'node-role.kubernetes.io/controlplane']

/** Pure. */
export function nodeFacts(node: Node): NodeFacts {
  const { name = '', labels = {}, annotations = {} } = node.metadata ?? {}
  const { unschedulable, taints = [] } = node.spec ?? {}
  const voter = condition(node, 'EtcdIsVoter')
  const words = annotations['k3s.io/node-args'] ?? ''
  return {
    name,
    zone: zoneOf(node),
    roles: [
      ...(masterLabels.some((label) => label in labels) ? (['control-plane'] as const) : []),
      ...('node-role.kubernetes.io/etcd' in labels ? (['etcd'] as const) : []),
    ],
    isReady: isReady(node),
    isOpen: !unschedulable && taints.every(({ effect }) => effect === 'PreferNoSchedule'),
    addresses: [name, ...(node.status?.addresses ?? []).map(({ address }) => address.toLowerCase())],
    version: node.status?.nodeInfo?.kubeletVersion ?? '',
    maker: distributionOf(node),
    report: reportIn(annotations),
    isVoter: voter && voter.status === 'True',
    disabled: controlPlaneComponents.filter((component) =>
      new RegExp(`"--disable-${component.replace('kube-', '')}"(?!,"false")`).test(words),
    ),
  }
}
