import type { Problem } from '../../common/errors.ts'
import { withoutRepeats } from '../../common/problems.ts'
import { etcdDefaults, GIB } from '../etcd-defaults.ts'
import type { NetworkingKind } from '../networking.ts'
import { ETCD_NAMES } from '../types.ts'
import type { YamlDocument } from '../yaml-source.ts'
import { clusterDocument, rangeIn, versionIn } from './common.ts'
import { type Context, contextOf, type Ranges } from './context.ts'
import {
  type Field,
  mappingOf,
  readFields,
  type TranslateOptions,
  type Translation,
  translated,
  unusedProblems,
} from './fields.ts'
import { accessOf, dnsOf, subnetsIn } from './kops-access.ts'
import { kopsComponents, kopsEtcdFlags, quotaOf } from './kops-components.ts'
import { roleNameOf, translateGroup } from './kops-groups.ts'
import { kopsMachines } from './kops-machines.ts'
import { kopsRules } from './kops-rules.ts'

/** A Cluster of kops with its InstanceGroups and SSHCredentials becomes a cluster on AWS. */
export function fromKops(documents: readonly YamlDocument[], options: TranslateOptions): Translation {
  const all = documents.map((document) => ({ document, root: readFields(document) }))
  const ofKind = (kind: string) => all.filter(({ root }) => root.at('kind').value === kind)
  const [[cluster, second], groups] = [ofKind('Cluster'), ofKind('InstanceGroup')]
  if (!cluster || second) {
    const [message, remedy] = second
      ? ['there are several Clusters', 'Declare one cluster at a time.']
      : [
          "kops' groups get their zones and permissions from their Cluster, which is missing",
          'Add its file with another -f.',
        ]
    const problem = (second ?? all[0])?.root.at('kind').problem('error', message, remedy)
    return { documents: [], problems: problem ? [problem] : [] }
  }
  const subnets = cluster.root.at('spec.subnets')
  if (subnets.items().length === 0) {
    const problem = subnets.problem(
      'error',
      'the cluster has no subnets',
      'Use the output of `kops get NAME -o yaml`.',
    )
    return { documents: [], problems: [problem] }
  }
  const problems: Problem[] = []
  const bastions = groups.filter(({ root }) => roleNameOf(root) === 'bastion')
  const machines = groups.filter((group) => !bastions.includes(group))
  for (const { root } of bastions)
    for (const name of [
      'image',
      'machineType',
      'minSize',
      'maxSize',
      'subnets',
      'nodeLabels',
      'instanceMetadata',
    ])
      root.at(`spec.${name}`).use()
  const parts = {
    groups: machines.map(({ root }) => root),
    keys: ofKind('SSHCredential').map(({ root }) => root.at('spec.publicKey')),
    hasBastion: bastions.some(({ root }) => root.at('spec.maxSize').value !== 0),
  }
  const ranges = rangesOf(cluster.root.at('spec'), problems)
  const context = contextOf('aws', ranges, options)
  const onMachines = kopsMachines(cluster.root, parts.groups, context)
  const components = kopsComponents(cluster.root.at('spec'), onMachines.ofMasters, context)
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
  )
  return { documents: results, problems: [...withoutRepeats(problems), ...context.problems(), ...unused] }
}

/** A VPC needs room for the subnets of all zones. */
const smallestVpcPrefix = 22

interface Parts {
  groups: readonly Field[]
  keys: readonly Field[]
  hasBastion: boolean
  settings: object
  context: Context
}

function translateCluster(
  root: Field,
  { groups, keys, hasBastion, settings, context }: Parts,
  problems: Problem[],
): object {
  const [spec, name] = [root.at('spec'), root.at('metadata.name').text()]
  const vpc = spec.at('networkID').text()
  const { zones, topology, ...subnets } = subnetsIn(root, groups, problems)
  const { dns, dnsZone, dnsName } = dnsOf(spec, name ?? '', problems)
  return clusterDocument(name, {
    cloud: 'aws',
    kubernetesVersion: versionIn(spec.at('kubernetesVersion'), problems),
    zones,
    topology,
    networking: {
      kind: podNetworkOf(spec.at('networking'), problems),
      ...context.ranges,
      machineCidr: rangeIn(spec.at('networkCIDR'), problems, vpc ? undefined : smallestVpcPrefix),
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
      discoveryStore: spec.at('serviceAccountIssuerDiscovery.discoveryStore').text(),
      serviceAccounts: serviceAccountsOf(spec),
    },
  })
}

/** These only connect pods, as Holdfast's own network does. */
const plainNetworks = ['classic', 'kubenet', 'kopeio', 'weave', 'flannel', 'kindnet']
const ownNetworks = ['canal', 'kuberouter', 'amazonvpc', 'romana', 'lyftvpc']

function podNetworkOf(networking: Field, problems: Problem[]): NetworkingKind {
  const known = [...plainNetworks, ...ownNetworks, 'calico', 'cilium', 'cni', 'external']
  const [name, field] =
    networking.entries().find(([key, one]) => known.includes(key) && one.value !== undefined) ?? []
  if (!name || !field) return 'vxlan'
  if (field.entries().length === 0) field.use()
  if (name === 'calico' || name === 'cilium') return name
  if (ownNetworks.includes(name))
    problems.push(
      field.problem(
        'warning',
        `${name} is not built in, so the cluster has no pod network at first`,
        `Install ${name} once the API answers, or change \`networking.kind\` to vxlan.`,
      ),
    )
  return plainNetworks.includes(name) ? 'vxlan' : 'cni'
}

/** kops divides its default range like this (populate_cluster_spec.go, assignSubnets). Firewalls may rely on it. */
function rangesOf(spec: Field, problems: Problem[]): Ranges {
  const whole = spec.at('nonMasqueradeCIDR')
  const isUsual = whole.value === '100.64.0.0/10'
  if (isUsual) whole.use()
  return {
    podCidr: rangeIn(spec.at('podCIDR'), problems) ?? (isUsual ? '100.96.0.0/11' : undefined),
    serviceCidr:
      rangeIn(spec.at('serviceClusterIPRange'), problems) ?? (isUsual ? '100.64.0.0/13' : undefined),
    clusterDomain: spec.at('clusterDNSDomain').text(),
  }
}

function etcdOf(spec: Field, context: Context): object {
  const clusters = spec.at('etcdClusters').items()
  const base = spec.at('configBase').text()
  for (const store of clusters.map((one) => one.at('backups.backupStore')))
    if (base && typeof store.value === 'string' && store.value.startsWith(`${base}/`)) store.use()
  const sizes = ETCD_NAMES.map((name) => {
    const cluster = clusters.find((one) => one.at('name').value === name)
    const members = cluster?.at('etcdMembers').items() ?? []
    const volumeSizeGib = Math.max(0, ...members.map((member) => member.at('volumeSize').number() ?? 0))
    const quota = cluster && quotaOf(cluster)
    if (quota) {
      const size = volumeSizeGib > 0 ? [{ ...quota, name: 'volumeSizeGib', value: volumeSizeGib }] : []
      return [name, mappingOf([...size, quota])]
    }
    // Defragmenting writes a second copy.
    const quotaBytes = Math.min(etcdDefaults.other[name].quotaBytes, ((volumeSizeGib - 0.5) * GIB) / 2)
    return [name, volumeSizeGib > 0 ? { volumeSizeGib, quotaBytes } : undefined]
  })
  const [interval] = clusters.flatMap((one) => one.at('manager.backupInterval').text() ?? [])
  const extraArgs = kopsEtcdFlags(clusters, context)
  return { etcd: { ...Object.fromEntries(sizes), extraArgs }, backups: interval && { interval } }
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
