import type { Problem } from '../../common/errors.ts'
import type { YamlDocument } from '../yaml-source.ts'
import { clusterDocument, each, rangeIn, smallestPodPrefix, taintedMasters, versionIn } from './common.ts'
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
import { k0sSettings } from './k0sctl-settings.ts'

const config = 'k0s.config.spec'

const rules: Rules = {
  usual: {
    ...each(
      `apiVersion kind metadata options k0s.versionChannel k0s.dynamicConfig k0s.config.apiVersion k0s.config.kind k0s.config.metadata
      hosts.uploadBinary hosts.useExistingK0s hosts.k0sBinaryPath hosts.k0sDownloadURL hosts.os ${config}.telemetry
      ${config}.konnectivity ${config}.installConfig ${config}.api.k0sApiPort`,
      'any' as const,
    ),
    'hosts.noTaints': [false],
    [`${config}.network.calico.wireguard`]: [false],
    [`${config}.storage.type`]: ['etcd'],
    [`${config}.api.port`]: [6443],
    [`${config}.network.provider`]: ['kuberouter', 'calico', 'custom'],
  },
  dropped: {
    ...each(
      'hosts.privateAddress hosts.privateInterface',
      'Nodes use the address that SSH connects to, or the one of their default route.',
    ),
    'hosts.noTaints': taintedMasters,
    'hosts.ssh.bastion.keyPath':
      'Name the key of the bastion in ~/.ssh/config, unless the hosts have the same.',
    [`${config}.api`]: 'Choose a load balancer in `balancer`.',
    [`${config}.network`]: "Pods use Holdfast's own network. For another one, set `networking.kind` to cni.",
    [`${config}.extensions`]: 'Install them with Helm once the cluster runs.',
    [`${config}.images`]: "Hosts get Kubernetes' images from your computer.",
  },
  guarded: {
    ...each('hosts.files hosts.hooks hosts.environment', 'Prepare the hosts yourself.'),
    ...each('hosts.localhost hosts.winRM', 'Hosts are reached over SSH.'),
    [`${config}.network.calico.wireguard`]:
      "Holdfast's own pod network is not encrypted. Set `networking.kind` to cni, and install Calico.",
    'hosts.reset': 'Remove that host from the file.',
    'hosts.dataDir': 'etcd keeps its data in /var/lib/etcd. Mount the disk there.',
    'hosts.installFlags': 'Only --kubelet-extra-args is translated, if all hosts have the same.',
    [config]: 'See which settings the declaration has.',
    [`${config}.api.extraArgs`]: 'Give each flag a text as its value.',
  },
}

const roles: Record<string, string> = {
  controller: 'master',
  'controller+worker': 'master',
  single: 'master',
  worker: 'node',
}

/** A file of k0sctl (https://github.com/k0sproject/k0sctl#configuration-file) becomes a cluster on the same hosts. */
export function fromK0sctl(document: YamlDocument, options: TranslateOptions): Translation {
  const root = readFields(document)
  const [spec, problems]: [Field, Problem[]] = [root.at('spec'), []]
  const network = spec.at(`${config}.network`)
  const ranges = {
    podCidr: rangeIn(network.at('podCIDR'), problems, smallestPodPrefix),
    serviceCidr: rangeIn(network.at('serviceCIDR'), problems),
    clusterDomain: network.at('clusterDomain').text(),
  }
  const context = contextOf('hosts', ranges, options)
  const cluster = clusterDocument(options.name ?? root.at('metadata.name').text() ?? 'k0s-cluster', {
    cloud: 'hosts',
    kubernetesVersion: versionIn(spec.at('k0s.version'), problems),
    networking: {
      kind: network.at('provider').value === 'custom' ? 'cni' : 'vxlan',
      ...ranges,
    },
    ...k0sSettings(spec.at(config), spec.at('hosts').items(), context),
    hosts: spec.at('hosts').items().map(hostOf),
  })
  return {
    documents: [translated(document, cluster)],
    problems: [...problems, ...context.problems(), ...unusedProblems([root], rules, options)],
  }
}

function hostOf(host: Field, index: number): object {
  const isOpenSsh = host.at('openSSH').value !== undefined
  const ssh = host.at(isOpenSsh ? 'openSSH' : 'ssh')
  const role = host.at('role').text() ?? ''
  const [jump, jumpUser, jumpPort] = ['address', 'user', 'port'].map((name) =>
    ssh.at(`bastion.${name}`).text(),
  )
  return {
    name: host.at('hostname').text() ?? `host-${index + 1}`,
    address: ssh.at('address').text(),
    role: Object.hasOwn(roles, role) ? roles[role] : role,
    user: ssh.at('user').text() ?? (isOpenSsh ? undefined : 'root'),
    port: ssh.at('port').number(),
    identityFile: ssh.at('keyPath').text(),
    jump: jump && `${jumpUser ?? 'root'}@${jump}${jumpPort ? `:${jumpPort}` : ''}`,
  }
}
