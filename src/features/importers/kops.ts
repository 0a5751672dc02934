import type { Problem } from '../../base/errors.ts'
import { etcdDefaults, GIB } from '../../spec/etcd-defaults.ts'
import { type NetworkingKind, networkingChoice } from '../../spec/networking.ts'
import type { Translation } from '../../spec/parse.ts'
import { ETCD_NAMES } from '../../spec/types.ts'
import type { YamlDocument } from '../../spec/yaml-source.ts'
import { cidrIn, clusterDocument, versionIn, words } from './common.ts'
import {
  type ClusterNetworking,
  type Context,
  contextOf,
  type Field,
  mappingOf,
  readFields,
  type TranslateOptions,
  translated,
} from './fields.ts'
import { accessOf, dnsOf, subnetsIn } from './kops-access.ts'
import { kopsComponents, kopsEtcdFlags, quotaOf } from './kops-components.ts'
import { roleNameOf, translateGroup } from './kops-groups.ts'
import { kopsMachines } from './kops-machines.ts'
import { kopsObstacles, kopsTypos, missingMasters } from './kops-problems.ts'
import { kopsRules } from './kops-rules.ts'
import { unusedProblems } from './rules.ts'

/** Translates a kops Cluster, with its InstanceGroups and SSHCredentials, to an AWS cluster. */
export function fromKops(documents: readonly YamlDocument[], options: TranslateOptions): Translation {
  const all = documents.map((document) => ({ document, root: readFields(document) }))
  const ofKind = (kind: string) => all.filter(({ root }) => root.at('kind').value === kind)
  const [[cluster], groups] = [ofKind('Cluster'), ofKind('InstanceGroup')]
  const obstacles = kopsObstacles(all.map(({ root }) => root))
  if (!cluster || obstacles.length > 0) return { documents: [], problems: obstacles }
  const spec = cluster.root.at('spec')
  const bastions = groups.filter(({ root }) => roleNameOf(root) === 'bastion')
  const machines = groups.filter((group) => !bastions.includes(group))
  const parts = {
    groups: machines.map(({ root }) => root),
    // Machines get one SSH key, and an EC2 key pair takes precedence.
    keys: ofKind('SSHCredential')
      .slice(0, spec.at('sshKeyName').value ? 0 : 1)
      .map(({ root }) => root.at('spec.publicKey')),
    hasBastion: bastions.some(({ root }) => root.at('spec.maxSize').number() !== 0),
    present: options.present,
  }
  const missing = missingMasters(spec, parts.groups)
  if (options.isWhole && missing.length > 0) return { documents: [], problems: missing }
  const problems = [...kopsTypos(spec), ...bastions.flatMap(({ root }) => bastionProblems(root))]
  const ranges = networkingOf(spec, options, problems)
  const context = contextOf('aws', ranges, options)
  const onMachines = kopsMachines(cluster.root, parts.groups, context)
  const components = kopsComponents(spec, onMachines.ofMasters, context)
  const settings = { ...components, ...onMachines.ofCluster() }
  const results = [
    translated(cluster.document, translateCluster(cluster.root, { ...parts, settings, context }, problems)),
    ...machines.map(({ document, root }) =>
      translated(document, translateGroup(root, cluster.root, onMachines.ofGroup(root), problems)),
    ),
  ]
  const unused = unusedProblems(
    all.map(({ root }) => root),
    kopsRules,
    options,
    context.problems(),
  )
  // Many groups can have the same problem.
  const same = Map.groupBy(problems, ({ path, message }) => `${path} ${message}`)
  const once = [...same.values()].flatMap((some) => some.slice(0, 1))
  return { documents: results, problems: [...once, ...context.problems(), ...unused] }
}

function bastionProblems(group: Field): Problem[] {
  const fields = words('image machineType minSize maxSize subnets nodeLabels instanceMetadata')
    .map((name) => group.at(`spec.${name}`))
    .filter(({ value }) => value !== undefined)
  for (const field of [group.at('metadata'), ...fields]) field.use()
  const detail = fields.length > 0 ? ` (${fields.map(({ name }) => name).join(', ')})` : ''
  const name = group.at('metadata.name')
  const remedy = 'Holdfast creates its own bastion if `aws.sshAccess` lists any CIDRs.'
  return [name.problem('warning', `group ${name.text()} is dropped${detail}`, remedy)]
}

/** The VPC must be large enough for subnets in every zone. */
const smallestVpcPrefix = 22

interface Parts {
  groups: readonly Field[]
  keys: readonly Field[]
  hasBastion: boolean
  present: TranslateOptions['present']
  settings: object
  context: Context
}

function translateCluster(
  root: Field,
  { groups, keys, hasBastion, present, settings, context }: Parts,
  problems: Problem[],
): object {
  const [spec, name] = [root.at('spec'), root.at('metadata.name').text()]
  const vpc = spec.at('networkID').text()
  const { zones, topology, ...subnets } = subnetsIn(root, groups, problems)
  const { dns, dnsZone, dnsName } = dnsOf(spec, name ?? '', problems)
  const zone = spec.at('dnsZone')
  if (zone.value && !dnsZone && !problems.some(({ path }) => path === zone.name))
    context.warn(zone, 'dropped', 'Clusters under k8s.local or with DNS type None get no DNS record.')
  const usualNetwork = present ? present.networking.machineCidr : defaultCidrs.machines
  const discoveryStore = spec.at('serviceAccountIssuerDiscovery.discoveryStore').text()
  // A discovery store enables both of these.
  for (const one of ['podIdentityWebhook.enabled', 'serviceAccountIssuerDiscovery.enableAWSOIDCProvider'])
    if (spec.at(one).value === (discoveryStore !== undefined)) spec.at(one).use()
  return clusterDocument(name, {
    cloud: 'aws',
    kubernetesVersion: versionIn(spec.at('kubernetesVersion'), problems),
    zones,
    topology,
    networking: {
      kind: podNetworkOf(spec.at('networking'), problems),
      ...context.ranges,
      machineCidr: vpc
        ? cidrIn(spec.at('networkCIDR'), problems)
        : (cidrIn(spec.at('networkCIDR'), problems, smallestVpcPrefix) ?? usualNetwork),
    },
    api: { dnsName, extraNames: spec.at('additionalSans').texts() },
    ...etcdOf(spec, context),
    ...settings,
    dnsZone,
    cloudLabels: spec.at('cloudLabels').labels(),
    addons: {
      metricsServer: spec.at('metricsServer.enabled').boolean(),
      kubeProxy: spec.at('kubeProxy.enabled').boolean() === false ? false : undefined,
    },
    aws: {
      vpc,
      ...subnets,
      dns,
      ...accessOf(spec, { topology, keys, hasBastion }, problems),
      // kops has a NAT gateway in each zone.
      natPerZone: topology === 'private' && !vpc && zones.length > 1 ? true : undefined,
      discoveryStore,
      serviceAccounts: serviceAccountsOf(spec),
    },
  })
}

function podNetworkOf(networking: Field, problems: Problem[]): NetworkingKind {
  for (const [name, field] of networking.entries()) {
    const choice = networkingChoice(name)
    if ('error' in choice) continue
    if (field.entries().length === 0 && !field.expected()) field.use()
    // kubenet is the kops default and only provides pod connectivity, like the built-in network.
    if (name === 'kubenet') return 'vxlan'
    const { kind, warning } = name === 'flannel' ? flannelReplacement : choice
    if (warning) problems.push(field.problem('warning', warning.message, warning.remedy))
    return kind
  }
  return 'vxlan'
}

const flannelReplacement = {
  kind: 'vxlan',
  warning: {
    message: 'replaced by the built-in vxlan network',
    remedy: 'To keep Flannel, set `networking.kind` to flannel.',
  },
} as const

/** kops' defaults (cloudup/defaults.go, and assignSubnets in populate_cluster_spec.go). Firewalls may rely on them. */
const defaultCidrs = {
  machines: '172.20.0.0/16',
  whole: '100.64.0.0/10',
  pods: '100.96.0.0/11',
  services: '100.64.0.0/13',
}

function networkingOf(spec: Field, { present }: TranslateOptions, problems: Problem[]): ClusterNetworking {
  const whole = spec.at('nonMasqueradeCIDR')
  const isUsual = whole.value ? whole.value === defaultCidrs.whole : !present
  if (isUsual) whole.use()
  return {
    podCidr: cidrIn(spec.at('podCIDR'), problems) ?? (isUsual ? defaultCidrs.pods : undefined),
    serviceCidr:
      cidrIn(spec.at('serviceClusterIPRange'), problems) ?? (isUsual ? defaultCidrs.services : undefined),
    clusterDomain: spec.at('clusterDNSDomain').text(),
  }
}

function etcdOf(spec: Field, context: Context): object {
  const clusters = spec.at('etcdClusters').items()
  const base = spec.at('configBase').value
  for (const store of clusters.map((one) => one.at('backups.backupStore')))
    if (base && typeof store.value === 'string' && store.value.startsWith(`${base}/`)) store.use()
  const sizes = ETCD_NAMES.map((name) => {
    const cluster = clusters.find((one) => one.at('name').value === name)
    const members = cluster?.at('etcdMembers').items() ?? []
    const volumeSizeGib = Math.max(0, ...members.map((member) => member.at('volumeSize').number() ?? 0))
    for (const size of members.map((member) => member.at('volumeSize')))
      if (typeof size.value === 'number' && size.value < volumeSizeGib)
        context.warn(size, `raised to ${volumeSizeGib}`, 'All etcd members use the same volume size.')
    const quota = cluster && quotaOf(cluster)
    if (quota) {
      const size = volumeSizeGib > 0 ? [{ ...quota, name: 'volumeSizeGib', value: volumeSizeGib }] : []
      return [name, mappingOf([...size, quota])]
    }
    // Defragmenting writes a second copy.
    const quotaBytes = Math.min(etcdDefaults.other[name].quotaBytes, ((volumeSizeGib - 0.5) * GIB) / 2)
    return [name, volumeSizeGib > 0 ? { volumeSizeGib, quotaBytes } : undefined]
  })
  const intervals = clusters.map((one) => one.at('manager.backupInterval')).filter(({ value }) => value)
  const interval = intervals[0]?.text()
  for (const one of intervals) if (one.value === interval) one.use()
  const extraArgs = kopsEtcdFlags(clusters, context)
  const backups = { interval, retention: retentionIn(clusters) }
  return { etcd: { ...Object.fromEntries(sizes), extraArgs }, backups }
}

const defaultRetentionDays = 90

/** Both etcd clusters share one retention policy, so the longer period applies. */
function retentionIn(clusters: readonly Field[]): object {
  const days = clusters.map((one) => one.at('manager.backupRetentionDays').number() ?? defaultRetentionDays)
  // Each day keeps its last backup, so just after midnight the first two are only minutes old.
  return { daily: (days.length > 0 ? Math.max(...days) : defaultRetentionDays) + 2 }
}

function serviceAccountsOf(spec: Field): object[] | undefined {
  const accounts = spec.at('iam.serviceAccountExternalPermissions').items()
  if (accounts.length === 0) return undefined
  return accounts.map((account) => ({
    namespace: account.at('namespace').text(),
    name: account.at('name').text(),
    policy: account.at('aws.inlinePolicy').text(),
    managedPolicies: account.at('aws.policyARNs').texts(),
  }))
}
