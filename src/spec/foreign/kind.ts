import type { Problem } from '../../common/errors.ts'
import { defaultZones } from '../defaults.ts'
import { masterGroups } from '../master-groups.ts'
import { reservedLabel } from '../names.ts'
import { readYaml, type YamlDocument } from '../yaml-source.ts'
import { clusterDocument, each, groupDocument, rangeIn, smallestPodPrefix, versionIn } from './common.ts'
import { contextOf } from './context.ts'
import {
  type Field,
  type Rules,
  readFields,
  type TranslateOptions,
  type Translation,
  translated,
  unusedProblems,
} from './fields.ts'
import { gatesIn, joinedFlag } from './flags.ts'
import { kubeadmGroupSettings, kubeadmSettings, withSettings } from './kubeadm-settings.ts'

const patches = ['kubeadmConfigPatches', 'nodes.kubeadmConfigPatches']

const rules: Rules = {
  usual: {
    ...each('apiVersion kind', 'any' as const),
    ...each(patches.map((one) => `${one}.apiVersion ${one}.kind ${one}.metadata`).join(' '), 'any' as const),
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
  },
  guarded: {
    'nodes.extraMounts': 'Machines share no folders with this host. Use claims.',
    ...each(
      patches.map((one) => `${one} ${one}JSON6902`).join(' '),
      'Only merge patches with settings of components are translated. Add the rest to the declaration.',
    ),
    ...each('containerdConfigPatches containerdConfigPatchesJSON6902', 'Declare mirrors in `registries`.'),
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
  const ranges = {
    podCidr: rangeIn(networking.at('podSubnet'), problems, smallestPodPrefix),
    serviceCidr: rangeIn(networking.at('serviceSubnet'), problems),
  }
  const context = contextOf('local', ranges, options)
  const withRole = (role: string): Field[] =>
    nodes.filter((node) => (node.at('role').value ?? 'control-plane') === role)
  const [masters, workers] = [withRole('control-plane'), withRole('worker')]
  const [shared, own] = [patchesOf(root), new Map(nodes.map((node) => [node, patchesOf(node)]))]
  const ownOf = (node: Field | undefined): Field[] => (node && own.get(node)) ?? []
  // Only the first master runs `kubeadm init`, so only its patches can change the whole cluster.
  const { api, ...settings } = kubeadmSettings(
    [...shared, ...ownOf(masters[0])],
    context,
    joinedFlag('runtime-config', root.at('runtimeConfig')),
  )
  const settingsOf = (node: Field | undefined, kind: string): object => {
    const fitting = [...shared, ...ownOf(node)].filter((patch) => patch.at('kind').value === kind)
    const found = kubeadmGroupSettings(fitting, context)
    return { ...found, nodeLabels: { ...found.nodeLabels, ...labelsOf(node) } }
  }
  const cluster = clusterDocument(name, {
    cloud: 'local',
    kubernetesVersion,
    networking: {
      kind: networking.at('disableDefaultCNI').boolean() ? 'cni' : 'vxlan',
      ...ranges,
    },
    ...settings,
    featureGates: gatesIn(root.at('featureGates')),
    api: { ...api, port: Number(port.value) > 0 ? port.number() : undefined },
    addons: networking.at('kubeProxyMode').value === 'none' ? { kubeProxy: false } : undefined,
  })
  const groups = [
    ...masterGroups(name, defaultZones, nodes.length === 0 ? 1 : masters.length).map((group, at) =>
      withSettings(group, settingsOf(masters[at], at === 0 ? 'InitConfiguration' : 'JoinConfiguration')),
    ),
    ...workerGroups(
      name,
      workers.map((node) => settingsOf(node, 'JoinConfiguration')),
    ),
  ]
  return {
    documents: [cluster, ...groups].map((value) => translated(document, value)),
    problems: [
      ...problems,
      ...context.problems(),
      ...unusedProblems([root, ...shared, ...[...own.values()].flat()], rules, options),
    ],
  }
}

const labelsOf = (node: Field | undefined): Record<string, string | undefined> =>
  Object.fromEntries(
    (node?.at('labels').entries() ?? [])
      .filter(([key]) => !reservedLabel(key))
      .map(([key, one]) => [key, one.text() ?? '']),
  )

/** The patches that are one document of a known kind. Others stay unused, and are reported. */
function patchesOf(holder: Field): Field[] {
  return holder
    .at('kubeadmConfigPatches')
    .items()
    .flatMap((patch) => {
      if (typeof patch.value !== 'string') return []
      const { documents, problems } = readYaml({ text: patch.value, file: '' })
      const [only] = documents
      if (!only || documents.length > 1 || problems.length > 0) return []
      const root = readFields({ value: only.value, locate: () => patch.locate([]) }, patch.name)
      if (!/^(Cluster|Init|Join|Kubelet|KubeProxy)Configuration$/.test(String(root.at('kind').value)))
        return []
      patch.use()
      return [root]
    })
}

/** Workers with the same labels and settings share a group. */
function workerGroups(cluster: string, workers: readonly object[]): object[] {
  const alike = [...Map.groupBy(workers, (settings) => JSON.stringify(settings)).values()]
  return (alike.length > 0 ? alike : [[]]).map((some, at) =>
    groupDocument(cluster, at === 0 ? 'nodes' : `nodes-${at + 1}`, {
      role: 'node',
      zones: defaultZones,
      size: some.length,
      ...some[0],
    }),
  )
}
