import type { Problem } from '../../common/errors.ts'
import { defaultZones } from '../defaults.ts'
import { masterGroups } from '../master-groups.ts'
import { reservedLabel } from '../names.ts'
import type { YamlDocument } from '../yaml-source.ts'
import {
  clusterDocument,
  each,
  groupDocument,
  noSettings,
  rangeIn,
  smallestPodPrefix,
  versionIn,
} from './common.ts'
import {
  type Field,
  type Rules,
  readFields,
  type TranslateOptions,
  type Translation,
  translated,
  unusedProblems,
} from './fields.ts'

const rules: Rules = {
  usual: {
    ...each('apiVersion kind', 'any' as const),
    'networking.apiServerAddress': ['127.0.0.1'],
    'networking.apiServerPort': [0, -1],
    'nodes.role': ['control-plane', 'worker'],
    'networking.ipFamily': ['ipv4'],
    'networking.kubeProxyMode': ['iptables', 'nftables', 'none'],
  },
  dropped: {
    'networking.apiServerAddress': 'The API has an address in the network of the machines.',
    'networking.ipFamily': 'Clusters use IPv4 only.',
    'networking.kubeProxyMode': 'kube-proxy uses nftables.',
    'networking.dnsSearch': 'Edit the Corefile, or set `dnsConfig` in your pods.',
    'nodes.extraPortMappings':
      'This host reaches every machine directly, and Services of type LoadBalancer get an address.',
    'nodes.labels': 'A node cannot give itself this label. Use `kubectl label`.',
    ...each('featureGates runtimeConfig', noSettings),
  },
  guarded: {
    'nodes.extraMounts': 'Machines share no folders with this host. Use claims.',
    ...each(
      'kubeadmConfigPatches kubeadmConfigPatchesJSON6902 nodes.kubeadmConfigPatches nodes.kubeadmConfigPatchesJSON6902 containerdConfigPatches containerdConfigPatchesJSON6902',
      noSettings,
    ),
  },
}

/** A configuration of kind (https://kind.sigs.k8s.io/docs/user/configuration/) becomes a local cluster. */
export function fromKind(document: YamlDocument, options: TranslateOptions): Translation {
  const root = readFields(document)
  const [networking, nodes] = [root.at('networking'), root.at('nodes').items()]
  const problems: Problem[] = []
  const written = root.at('name').text()
  const name = options.name ?? written ?? 'kind'
  const [kubernetesVersion] = nodes.map((node, at) => versionIn(node.at('image'), at === 0 ? problems : []))
  const port = networking.at('apiServerPort')
  const cluster = clusterDocument(name, {
    cloud: 'local',
    kubernetesVersion,
    networking: {
      kind: networking.at('disableDefaultCNI').boolean() ? 'cni' : 'vxlan',
      podCidr: rangeIn(networking.at('podSubnet'), problems, smallestPodPrefix),
      serviceCidr: rangeIn(networking.at('serviceSubnet'), problems),
    },
    api: { port: Number(port.value) > 0 ? port.number() : undefined },
    addons: networking.at('kubeProxyMode').value === 'none' ? { kubeProxy: false } : undefined,
  })
  const withRole = (role: string): Field[] =>
    nodes.filter((node) => (node.at('role').value ?? 'control-plane') === role)
  const [masters, workers] = [withRole('control-plane'), withRole('worker')]
  const groups = [
    ...masterGroups(name, defaultZones, nodes.length === 0 ? 1 : masters.length).map((group, at) => ({
      ...group,
      spec: { ...group.spec, nodeLabels: labelsOf(masters[at]) },
    })),
    ...workerGroups(name, workers),
  ]
  return {
    documents: [cluster, ...groups].map((value) => translated(document, value)),
    problems: [...problems, ...unusedProblems([root], rules, options)],
  }
}

const labelsOf = (node: Field | undefined): Record<string, string | undefined> =>
  Object.fromEntries(
    (node?.at('labels').entries() ?? [])
      .filter(([key]) => !reservedLabel(key))
      .map(([key, one]) => [key, one.text() ?? '']),
  )

/** Workers with the same labels share a group. */
function workerGroups(cluster: string, workers: readonly Field[]): object[] {
  const alike = [...Map.groupBy(workers.map(labelsOf), (labels) => JSON.stringify(labels)).values()]
  return (alike.length > 0 ? alike : [[]]).map((some, at) =>
    groupDocument(cluster, at === 0 ? 'nodes' : `nodes-${at + 1}`, {
      role: 'node',
      zones: defaultZones,
      size: some.length,
      nodeLabels: some[0],
    }),
  )
}
