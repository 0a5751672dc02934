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

const distributionLabels = {
  kops: 'kops.k8s.io/',
  Holdfast: 'holdfast.dev/group',
  minikube: 'minikube.k8s.io/',
  MicroK8s: 'microk8s.io/cluster',
  ...providerLabels,
  // Last, because providers also offer it as a managed service.
  OpenShift: 'node.openshift.io/os_id',
}

function distributionOf({ metadata, spec, status }: Node): string | undefined {
  const { kubeletVersion = '', osImage = '' } = status?.nodeInfo ?? {}
  // A virtual cluster copies its nodes from the host cluster, whatever that runs.
  const keys = Object.keys({ ...metadata?.labels, ...metadata?.annotations })
  if (keys.some((key) => key.startsWith('vcluster.loft.sh/'))) return 'vcluster'
  if (kubeletVersion.includes('+k0s')) return 'k0s'
  if (kubeletVersion.includes('+k3s')) return 'k3s'
  if (kubeletVersion.includes('+rke2')) return 'RKE2'
  if (osImage.startsWith('Talos')) return 'Talos'
  if (osImage === 'Docker Desktop') return 'Docker Desktop'
  if (spec?.providerID?.startsWith('kind://')) return 'kind'
  const labels = Object.keys(metadata?.labels ?? {})
  return Object.entries(distributionLabels).find(([, start]) =>
    labels.some((one) => one.startsWith(start)),
  )?.[0]
}

function zoneOf({ metadata, spec }: Node): Pick<NodeFacts, 'zone' | 'isNonZonal'> {
  const { labels = {} } = metadata ?? {}
  const zone = labels['topology.kubernetes.io/zone'] || labels['failure-domain.beta.kubernetes.io/zone']
  // Azure labels a non-zonal machine with its fault domain number, which only identifies a rack.
  const isNonZonal = !!spec?.providerID?.startsWith('azure://') && /^\d+$/.test(zone ?? '')
  return { zone: zone && !isNonZonal ? zone : undefined, isNonZonal }
}

/** k3s publishes its flags, including those from its config file, and its variables (pkg/nodeconfig). */
function datastoreOf({ metadata }: Node): NodeFacts['datastore'] {
  const { labels = {}, annotations = {} } = metadata ?? {}
  const settings = `${annotations['k3s.io/node-args']} ${annotations['k3s.io/node-env']}`
  if (!settings.includes('"server"') || 'node-role.kubernetes.io/etcd' in labels) return undefined
  if (/datastore.endpoint"/i.test(settings)) return 'external'
  return /"(--cluster-init|K3S_CLUSTER_INIT|--server|-s|K3S_URL)"(?![,:]"(false)?")/.test(settings)
    ? undefined
    : 'SQLite'
}

/** With these messages, kubelet still reports, but its pods are stopping or their status is stale (pkg/kubelet/runtime.go). */
const podsInDoubt =
  /container runtime (is down|not ready|status check)|PLEG is not healthy|node is shutting down/

/** RKE 1 writes `controlplane`. */
const masterLabels = [
  masterLabel,
  'node-role.kubernetes.io/master',
  'node-role.kubernetes.io/controlplane',
  'node.kubernetes.io/microk8s-controlplane',
]

/** Pure. */
export function nodeFacts(node: Node): NodeFacts {
  const { name = '', labels = {}, annotations = {} } = node.metadata ?? {}
  const { unschedulable, taints = [] } = node.spec ?? {}
  const { status, reason, message = '' } = condition(node, 'Ready') ?? {}
  const voter = condition(node, 'EtcdIsVoter')
  const words = annotations['k3s.io/node-args'] ?? ''
  return {
    name,
    ...zoneOf(node),
    roles: [
      ...(masterLabels.some((label) => label in labels) ? (['control-plane'] as const) : []),
      ...('node-role.kubernetes.io/etcd' in labels ? (['etcd'] as const) : []),
    ],
    isReady: isReady(node),
    isUp: status === 'True' || (status === 'False' && !podsInDoubt.test(message)),
    reason: message || reason || '',
    isOpen: !unschedulable && taints.every(({ effect }) => effect === 'PreferNoSchedule'),
    addresses: [name, ...(node.status?.addresses ?? []).map(({ address }) => address.toLowerCase())],
    version: node.status?.nodeInfo?.kubeletVersion ?? '',
    maker: distributionOf(node),
    report: reportIn(annotations),
    isVoter: voter && voter.status === 'True',
    datastore: datastoreOf(node),
    disabled: controlPlaneComponents.filter((component) =>
      new RegExp(`"--disable-${component.replace('kube-', '')}"(?!,"false")`).test(words),
    ),
  }
}
