import type { Problem } from '../../base/errors.ts'
import { clouds } from '../../clouds/registry.ts'
import { masterGroups } from '../../spec/master-groups.ts'
import { reservedLabel } from '../../spec/names.ts'
import type { Translation } from '../../spec/parse.ts'
import { readYaml, type YamlDocument } from '../../spec/yaml-source.ts'
import {
  choiceProblems,
  cidrIn,
  clusterDocument,
  each,
  groupDocument,
  smallestPodPrefix,
  versionIn,
} from './common.ts'
import { contextOf, type Field, readFields, type TranslateOptions, translated } from './fields.ts'
import { gatesIn, joinedFlag } from './flags.ts'
import { kubeadmDefaults, kubeadmGroupSettings, kubeadmSettings, withSettings } from './kubeadm-settings.ts'
import { type Rules, unusedProblems } from './rules.ts'

const patches = ['kubeadmConfigPatches', 'nodes.kubeadmConfigPatches']

const rules: Rules = {
  defaults: {
    ...Object.fromEntries(
      patches.flatMap((patch) =>
        Object.entries(kubeadmDefaults).map(([name, values]) => [`${patch}.${name}`, values]),
      ),
    ),
    'networking.apiServerAddress': ['127.0.0.1'],
    'networking.apiServerPort': [0, -1],
    'networking.ipFamily': ['ipv4'],
    'networking.kubeProxyMode': ['iptables', 'nftables', 'none'],
  },
  needless: patches.map((one) => `${one}.metadata`),
  dropped: {
    'networking.apiServerAddress': 'The API gets an address on the machine network.',
    'networking.ipFamily': 'Clusters use IPv4 only.',
    'networking.kubeProxyMode': 'kube-proxy uses nftables.',
    'networking.dnsSearch': 'Edit the Corefile, or set `dnsConfig` in your pods.',
    'nodes.extraPortMappings':
      'This host can reach every machine directly, and LoadBalancer Services get an address.',
    'nodes.labels': 'A kubelet cannot set this label on its node. Use `kubectl label`.',
  },
  guarded: {
    'nodes.extraMounts': 'Machines do not share directories with this host. Use PVCs.',
    ...each(
      patches.map((one) => `${one} ${one}JSON6902`).join(' '),
      'Only merge patches with component settings are translated. Add the rest to the spec.',
    ),
    ...each('containerdConfigPatches containerdConfigPatchesJSON6902', 'Set mirrors in `registries`.'),
  },
}

/** Translates a kind configuration (https://kind.sigs.k8s.io/docs/user/configuration/) to a local cluster. */
export function fromKind(document: YamlDocument, options: TranslateOptions): Translation {
  const root = readFields(document)
  const [networking, nodes] = [root.at('networking'), root.at('nodes').items()]
  const unknown = [
    ...choiceProblems(root.at('kind'), ['Cluster']),
    ...nodes.flatMap((node) => choiceProblems(node.at('role'), ['control-plane', 'worker'])),
  ]
  if (unknown.length > 0) return { documents: [], problems: unknown }
  const problems: Problem[] = []
  // A node without fields is a master.
  for (const node of nodes) if (node.entries().length === 0 && !node.expected()) node.use()
  const written = root.at('name').text()
  const name = options.name ?? written ?? 'kind'
  const port = networking.at('apiServerPort')
  const ranges = {
    podCidr: cidrIn(networking.at('podSubnet'), problems, smallestPodPrefix),
    serviceCidr: cidrIn(networking.at('serviceSubnet'), problems),
  }
  const context = contextOf('local', ranges, options)
  for (const patch of root.at('containerdConfigPatches').items().filter(setsOnlyRegistryPath))
    context.warn(
      patch,
      "dropped (the registry's config_path)",
      'Holdfast manages that directory. Set mirrors in `registries`.',
    )
  const withRole = (role: string): Field[] =>
    nodes.filter((node) => (node.at('role').text() ?? 'control-plane') === role)
  const [masters, workers] = [withRole('control-plane'), withRole('worker')]
  const [shared, own] = [patchesOf(root), new Map(nodes.map((node) => [node, patchesOf(node)]))]
  const ownOf = (node: Field | undefined): Field[] => (node && own.get(node)) ?? []
  // Only the first master runs `kubeadm init`, so only its patches can change the whole cluster.
  const { api, addons, ...settings } = kubeadmSettings(
    [...shared, ...ownOf(masters[0])],
    context,
    joinedFlag('runtime-config', root.at('runtimeConfig')),
  )
  const settingsOf = (node: Field | undefined, kind: string): object => {
    const fitting = [...shared, ...ownOf(node)].filter((patch) => patch.at('kind').value === kind)
    const found = kubeadmGroupSettings(fitting, !node || masters.includes(node), context)
    return { ...found, nodeLabels: { ...found.nodeLabels, ...labelsOf(node) } }
  }
  const cluster = clusterDocument(name, {
    cloud: 'local',
    kubernetesVersion: versionOf(nodes, problems),
    networking: {
      kind: networking.at('disableDefaultCNI').boolean() ? 'cni' : 'vxlan',
      ...ranges,
    },
    ...settings,
    featureGates: gatesIn(root.at('featureGates')),
    api: { ...api, port: Number(port.value) > 0 ? port.number() : undefined },
    addons: networking.at('kubeProxyMode').value === 'none' ? { ...addons, kubeProxy: false } : addons,
  })
  const groups = [
    ...masterGroups(name, clouds.local.defaults.zones, nodes.length === 0 ? 1 : masters.length).map(
      (group, at) =>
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
      ...unusedProblems([root, ...shared, ...[...own.values()].flat()], rules, options, context.problems()),
    ],
  }
}

/** Such a patch names no mirror and no credential. */
function setsOnlyRegistryPath({ value }: Field): boolean {
  const compact = typeof value === 'string' ? value.replaceAll(/#.*|\s/g, '') : ''
  return /^(version=\d)?\[plugins\.[^\]]+\.registry\]config_path=("[^"]*"|'[^']*')$/.test(compact)
}

/** All machines get the version of the first image. */
function versionOf(nodes: readonly Field[], problems: Problem[]): string | undefined {
  const images = nodes.map((node) => node.at('image')).filter((one) => one.text() !== undefined)
  const [first, ...others] = [...Map.groupBy(images, ({ value }) => value).values()].flatMap((same) =>
    same.slice(0, 1),
  )
  if (!first) return undefined
  if (!/^(docker\.io\/)?kindest\/node[:@]/.test(String(first.value)))
    problems.push(
      first.problem(
        'warning',
        `only the version is taken from ${first.value}`,
        'Machines run Debian. Add the rest with `files` and `bootScripts`.',
      ),
    )
  for (const one of others)
    problems.push(
      one.problem(
        'warning',
        `${one.value} is dropped in favour of ${first.value}`,
        'All machines run the same version.',
      ),
    )
  return versionIn(first, problems)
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
      const root = readFields({ ...only, locate: () => patch.locate([]) }, patch.name)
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
      zones: clouds.local.defaults.zones,
      size: some.length,
      ...some[0],
    }),
  )
}
