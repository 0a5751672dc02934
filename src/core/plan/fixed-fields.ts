import { error, type Problem, warning } from '../../base/errors.ts'
import { type ClusterSpec, type EtcdName, type EtcdSpec, topologyOf } from '../../spec/types.ts'

/** Fields that cannot change in a running cluster, each with the reason. */
const fixed: [path: string, of: (cluster: ClusterSpec) => string, why: string][] = [
  ['cluster.metadata.name', (cluster) => cluster.metadata.name, 'names and certificates contain it'],
  ['cluster.spec.cloud', (cluster) => cluster.spec.cloud, 'machines cannot move between clouds'],
  [
    'cluster.spec.networking.kind',
    (cluster) => cluster.spec.networking.kind,
    'running pods would lose connectivity',
  ],
  [
    'cluster.spec.networking.podCidr',
    (cluster) => cluster.spec.networking.podCidr,
    'every node has a subnet of it',
  ],
  [
    'cluster.spec.networking.serviceCidr',
    (cluster) => cluster.spec.networking.serviceCidr,
    'services and certificates contain its addresses',
  ],
  [
    'cluster.spec.networking.clusterDomain',
    (cluster) => cluster.spec.networking.clusterDomain,
    'running pods use it',
  ],
  ['cluster.spec.egress', (cluster) => cluster.spec.egress, 'running machines use their current routes'],
  [
    'cluster.spec.topology',
    ({ spec }) => topologyOf(spec) ?? 'not set',
    'AWS would replace the endpoint, which certificates contain',
  ],
  [
    'cluster.spec.aws.vpc',
    ({ spec }) => spec.aws?.vpc ?? 'not set',
    'machines and load balancers cannot move between VPCs',
  ],
  ['cluster.spec.api.port', (cluster) => String(cluster.spec.api.port), 'kubeconfigs and workers use it'],
]

/** Rejects changes to fields that are immutable once the cluster exists. Pure. */
export const fixedFieldProblems = (before: ClusterSpec, after: ClusterSpec): Problem[] =>
  fixed
    .filter(([, of]) => of(before) !== of(after))
    .map(([path, of, why]) =>
      error(
        path,
        `${path} is ${of(before)} and cannot change to ${of(after)}: ${why}`,
        of(before) === 'not set' ? 'Omit it.' : `Set it to ${of(before)}.`,
      ),
    )

/**
 * The fixed fields that are checked on existing hosts too. A pod network would be installed alongside the
 * current one, or removed from under running pods. The agents would use addresses that Kubernetes does not. Pure.
 */
export function fixedNetworkProblems(before: ClusterSpec, after: ClusterSpec): Problem[] {
  const onHosts = ['networking.podCidr', 'networking.serviceCidr', 'networking.clusterDomain', 'api.port']
  const fields = ['networking.kind', ...(before.spec.hosts ? onHosts : [])]
  return fixedFieldProblems(before, after).filter(({ path }) => fields.some((field) => path.endsWith(field)))
}

/**
 * Rejects new values that existing hosts would silently ignore. A return to the default passes, because a file may
 * simply omit the field. Pure.
 * @param exists whether the cluster has been created or adopted
 */
export function ignoredOnHostsProblems(
  { spec: before }: ClusterSpec,
  { spec: after }: ClusterSpec,
  { exists, defaultQuotaBytes }: { exists: boolean; defaultQuotaBytes: number },
): Problem[] {
  const names = "Add the name to `apiServer.certSANs` in kubeadm's configuration instead."
  const ignored: [isAsked: boolean, field: string, remedy: string][] = [
    [![undefined, before.api.dnsName].includes(after.api.dnsName), 'api.dnsName', names],
    [after.api.extraNames.some((name) => !before.api.extraNames.includes(name)), 'api.extraNames', names],
    [
      ![defaultQuotaBytes, before.etcd.main.quotaBytes].includes(after.etcd.main.quotaBytes),
      'etcd.main.quotaBytes',
      'Set `quota-backend-bytes` in `etcd.extraArgs` instead.',
    ],
    [
      exists && !['warn', before.podSecurity].includes(after.podSecurity),
      'podSecurity',
      'Label the namespaces with `pod-security.kubernetes.io/enforce` instead.',
    ],
  ]
  return ignored.flatMap(([isAsked, field, remedy]) =>
    isAsked
      ? error(`cluster.spec.${field}`, 'this value would have no effect on existing hosts', remedy)
      : [],
  )
}

/**
 * The same for a new cluster. Values that only describe machines, as in a file written for another cloud, are warnings.
 * Pure.
 */
export function ignoredOnNewHostsProblems(
  cluster: ClusterSpec,
  defaults: Record<EtcdName, EtcdSpec>,
): Problem[] {
  const { api, egress, etcd } = cluster.spec
  const blank = { ...cluster.spec, api: { port: api.port, extraNames: [] }, etcd: { ...etcd, ...defaults } }
  const facts = { exists: false, defaultQuotaBytes: defaults.main.quotaBytes }
  const unused: [isAsked: boolean, field: string, why: string][] = [
    [egress === 'none', 'egress', "Holdfast does not restrict the hosts' internet access"],
    [
      etcd.main.volumeSizeGib !== defaults.main.volumeSizeGib,
      'etcd.main.volumeSizeGib',
      "etcd uses the hosts' own disks",
    ],
    [
      etcd.events.volumeSizeGib !== defaults.events.volumeSizeGib ||
        etcd.events.quotaBytes !== defaults.events.quotaBytes,
      'etcd.events',
      'events are stored in the main etcd cluster',
    ],
  ]
  return [
    ...ignoredOnHostsProblems({ ...cluster, spec: blank }, cluster, facts),
    ...unused.flatMap(([isAsked, field, why]) =>
      isAsked
        ? warning(`cluster.spec.${field}`, `this has no effect on existing hosts: ${why}`, 'Remove it.')
        : [],
    ),
  ]
}
