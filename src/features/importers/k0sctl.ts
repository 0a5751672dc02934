import { isDeepStrictEqual } from 'node:util'
import type { Problem } from '../../base/errors.ts'
import type { NetworkingKind } from '../../spec/networking.ts'
import type { Translation } from '../../spec/parse.ts'
import type { BalancerSpec } from '../../spec/types.ts'
import type { YamlDocument } from '../../spec/yaml-source.ts'
import {
  choiceProblems,
  cidrIn,
  clusterDocument,
  each,
  entryOf,
  hasVariable,
  keyPathOf,
  orNothing,
  smallestPodPrefix,
  taintedMasters,
  variableError,
  versionIn,
  words,
} from './common.ts'
import { componentIn, controlPlaneOf, etcdFlagsOf, noFiles } from './components.ts'
import {
  type Context,
  contextOf,
  type Field,
  mappingOf,
  readFields,
  type TranslateOptions,
  translated,
} from './fields.ts'
import { argsOf, type Flag, flagsInLine, pairsIn } from './flags.ts'
import { configurationIn, kubeletFlagsOf, kubeletOf } from './node-components.ts'
import { type Rules, unusedProblems } from './rules.ts'
import { proxyOf } from './secrets.ts'

const config = 'k0s.config.spec'
const vipConfig = `${config}.network.controlPlaneLoadBalancing`

const rules: Rules = {
  defaults: {
    ...each(
      `hosts.noTaints hosts.reset hosts.uploadBinary hosts.useExistingK0s hosts.localhost.enabled k0s.dynamicConfig
      options.evictTaint.enabled ${config}.telemetry.enabled ${config}.network.calico.wireguard ${config}.network.dualStack.enabled
      ${config}.network.kubeProxy.disabled ${config}.network.nodeLocalLoadBalancing.enabled ${vipConfig}.enabled`,
      [false],
    ),
    ...each(`k0s.config ${config}`, [{}]),
    'k0s.versionChannel': ['stable'],
    'k0s.config.apiVersion': ['k0s.k0sproject.io/v1beta1'],
    'k0s.config.kind': ['ClusterConfig', 'Cluster'],
    'k0s.config.metadata.name': ['k0s'],
    [`${config}.storage.type`]: ['etcd'],
    [`${config}.api.k0sApiPort`]: [9443],
    [`${vipConfig}.type`]: ['Keepalived'],
  },
  needless: words(
    `metadata options k0s.versionChannel k0s.dynamicConfig k0s.config.apiVersion k0s.config.kind k0s.config.metadata
    hosts.uploadBinary hosts.useExistingK0s hosts.k0sBinaryPath hosts.k0sInstallPath hosts.k0sDownloadURL hosts.os
    ${config}.telemetry ${config}.konnectivity ${config}.installConfig ${config}.api.k0sApiPort`,
  ),
  dropped: {
    [vipConfig]: 'Masters share one IPv4 VIP, and Holdfast manages keepalived. See `balancer`.',
    [`${config}.network.nodeLocalLoadBalancing`]:
      'Each node runs its own load balancer, unless you change `balancer`.',
    [`${config}.network.kubeProxy`]: 'Hosts always run kube-proxy. Configure it in `kubeProxy`.',
    [`${config}.network.dualStack`]: 'Clusters use IPv4 only.',
    [`${config}.network.calico`]: 'Set these as `values` for the Calico chart in `charts`.',
    ...each(
      'hosts.privateAddress hosts.privateInterface',
      'Nodes use their SSH address or their default route address.',
    ),
    'hosts.noTaints': taintedMasters,
    'hosts.ssh.bastion.keyPath':
      'Set the bastion key in ~/.ssh/config if it differs from the key for the hosts.',
    [`${config}.api`]: 'Choose a load balancer in `balancer`.',
    [`${config}.network`]: 'Pods use the built-in network. To use another, set `networking.kind` to cni.',
    [`${config}.extensions`]: 'Install them with Helm once the cluster is running.',
    [`${config}.images`]: 'Hosts get the Kubernetes images from your workstation.',
  },
  guarded: {
    ...each('hosts.files hosts.hooks hosts.environment', 'Prepare the hosts yourself.'),
    ...each('hosts.localhost hosts.winRM', 'Hosts are reached over SSH.'),
    [`${config}.network.calico.wireguard`]: 'Enable it in the `values` for the Calico chart in `charts`.',
    'hosts.reset': 'Remove that host from the file.',
    'hosts.dataDir': 'etcd keeps its data in /var/lib/etcd. Mount the disk there.',
    'hosts.installFlags': 'Only --kubelet-extra-args is translated, and it must match on all hosts.',
    [config]: 'Check which settings the cluster spec supports.',
    [`${config}.api.extraArgs`]: 'Give each flag a string value.',
  },
}

const roles: Record<string, string> = {
  controller: 'master',
  'controller+worker': 'master',
  single: 'master',
  worker: 'node',
}

/** Translates a k0sctl file (https://github.com/k0sproject/k0sctl#configuration-file) to a cluster on its hosts. */
export function fromK0sctl(document: YamlDocument, options: TranslateOptions): Translation {
  const root = readFields(document)
  const [spec, problems]: [Field, Problem[]] = [
    root.at('spec'),
    choiceProblems(root.at('kind'), ['Cluster'], 'anyCase'),
  ]
  const [network, hosts] = [spec.at(`${config}.network`), spec.at('hosts').items()]
  const ranges = {
    podCidr: cidrIn(network.at('podCIDR'), problems, smallestPodPrefix),
    serviceCidr: cidrIn(network.at('serviceCIDR'), problems),
    clusterDomain: network.at('clusterDomain').text(),
  }
  const context = contextOf('hosts', ranges, options)
  const written = root.at('metadata.name').text()
  const cluster = clusterDocument(options.name ?? written ?? 'k0s-cluster', {
    cloud: 'hosts',
    kubernetesVersion: versionIn(spec.at('k0s.version'), problems),
    networking: {
      kind: podNetworkOf(network.at('provider'), problems),
      ...ranges,
    },
    api: { port: spec.at(`${config}.api.port`).number() },
    balancer: balancerOf(spec.at(vipConfig)),
    ...k0sSettings(spec.at(config), hosts, context),
    hosts: hosts.map(hostOf),
  })
  const result = translated(document, cluster)
  problems.push(...context.problems(), ...variableProblems(result))
  return { documents: [result], problems: [...problems, ...unusedProblems([root], rules, options, problems)] }
}

/** k0sctl expands environment variables anywhere in its file. They only matter in values that were translated. */
const variableProblems = (result: YamlDocument): Problem[] =>
  readFields(result)
    .unused()
    .filter(({ value }) => hasVariable(value))
    .map(({ name, locate }) => ({ ...variableError(name), ...locate([]) }))

const podNetworks: Record<string, NetworkingKind> = { kuberouter: 'vxlan', calico: 'calico', custom: 'cni' }

function podNetworkOf(provider: Field, problems: Problem[]): NetworkingKind {
  problems.push(...choiceProblems(provider, Object.keys(podNetworks)))
  if (provider.value === 'kuberouter')
    problems.push(
      provider.problem(
        'warning',
        'the built-in vxlan network replaces kube-router',
        'To install kube-router yourself, set `networking.kind` to cni.',
      ),
    )
  return entryOf(podNetworks, provider.text() ?? '') ?? 'vxlan'
}

/** The first IPv4 address. Others stay unused, and are reported. */
function balancerOf(balancing: Field): BalancerSpec | undefined {
  if (balancing.at('enabled').value === false || !balancing.at('enabled').boolean()) return undefined
  const address = balancing
    .at('keepalived.vrrpInstances')
    .items()
    .flatMap((instance) => instance.at('virtualIPs').items())
    .find(({ value }) => !String(value).includes(':'))
    ?.text()
    ?.replace(/\/\d+$/, '')
  return address === undefined ? undefined : { kind: 'vip', address }
}

function hostOf(host: Field, index: number): object {
  const isOpenSsh = host.at('openSSH').value !== undefined
  const ssh = host.at(isOpenSsh ? 'openSSH' : 'ssh')
  const role = host.at('role').text() ?? ''
  const jump = ssh.at('bastion.address').text()
  const [jumpUser, jumpPort] = jump ? ['user', 'port'].map((name) => ssh.at(`bastion.${name}`).text()) : []
  return {
    name: host.at('hostname').text() ?? `host-${index + 1}`,
    address: ssh.at('address').text(),
    role: entryOf(roles, role) ?? role,
    user: ssh.at('user').text() ?? (isOpenSsh ? undefined : 'root'),
    port: ssh.at('port').number(),
    identityFile: keyPathOf(ssh.at('keyPath').text()),
    jump: jump && `${jumpUser ?? 'root'}@${jump}${jumpPort ? `:${jumpPort}` : ''}`,
  }
}

/** @param config the `spec` of the embedded k0s configuration */
function k0sSettings(config: Field, hosts: readonly Field[], context: Context): object {
  const components = {
    apiServer: componentIn([config.at('api')]),
    controllerManager: componentIn([config.at('controllerManager')]),
    scheduler: componentIn([config.at('scheduler')]),
  }
  const profile = config
    .at('workerProfiles')
    .items()
    .find((one) => one.at('name').value === 'default')
  profile?.at('name').use()
  return {
    ...controlPlaneOf(components, noFiles, context),
    etcd: orNothing({
      extraArgs: argsOf(etcdFlagsOf(pairsIn(config.at('storage.etcd.extraArgs')), context)),
    }),
    featureGates: gatesOf(config.at('featureGates').items(), context),
    kubelet: profile && kubeletOf(configurationIn(profile.at('values')), noFiles, context),
    kubeletExtraArgs: kubeletFlagsOf(kubeletFlagsIn(hosts), noFiles, context),
    httpProxy: proxyIn(hosts, context),
  }
}

function gatesOf(gates: readonly Field[], context: Context): object | undefined {
  for (const field of gates.map((gate) => gate.at('components')).filter((one) => one.items().length > 0))
    context.warn(
      field,
      'the feature gate will apply to all components',
      "To limit it, use a component's `feature-gates` flag.",
    )
  return mappingOf(
    gates.map((field) => ({
      name: field.at('name').text() ?? '',
      value: field.at('enabled').boolean() ?? false,
      field,
    })),
  )
}

/** Holdfast has no per-host settings, so a field is translated only if it matches on all hosts. */
function sharedBy(hosts: readonly Field[], find: (host: Field) => Field | undefined): Field[] {
  const fields = hosts.flatMap((host) => find(host) ?? [])
  const isShared = fields.every(
    ({ value }) => value !== undefined && isDeepStrictEqual(value, fields[0]?.value),
  )
  return isShared && fields.length === hosts.length ? fields : []
}

function kubeletFlagsIn(hosts: readonly Field[]): Flag[] {
  const form = /^--kubelet-extra-args[= ](["']?)(.*)\1$/
  // A plain k0s controller runs no kubelet.
  const withKubelet = hosts.filter((host) => host.at('role').value !== 'controller')
  const fields = sharedBy(withKubelet, (host) =>
    host
      .at('installFlags')
      .items()
      .find(({ value }) => form.test(String(value))),
  )
  return fields.map((field) => flagsInLine(form.exec(String(field.value))?.[2] ?? '', field))[0] ?? []
}

function proxyIn(hosts: readonly Field[], context: Context): object | undefined {
  const named = (name: string): Field[] =>
    [name, name.toLowerCase()].flatMap((spelt) => sharedBy(hosts, (host) => host.at(`environment.${spelt}`)))
  const [urls, direct] = [[...named('HTTPS_PROXY'), ...named('HTTP_PROXY')], named('NO_PROXY')]
  const [field] = urls
  const value = field?.text()
  if (!field || value === undefined) return undefined
  for (const one of urls) if (one.value === value) one.use()
  for (const one of direct) if (one.value === direct[0]?.value) one.use()
  return proxyOf({ value, field }, direct.slice(0, 1), context)
}
