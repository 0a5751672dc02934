import { kubernetes, ports } from '../base/constants.ts'
import { isObject } from '../base/shape.ts'
import { clouds, definitionOf } from '../clouds/registry.ts'
import { withoutV } from './kubernetes-version.ts'
import { isNetworkPreset } from './networking.ts'
import type { ClusterInput, InstanceGroupInput } from './schema.ts'
import { CLUSTER_SETTINGS, settingsIn } from './settings/types.ts'
import { type ClusterSpec, hostsZone, type InstanceGroupSpec } from './types.ts'
import { freeRange } from './validate-ranges.ts'

/** The first free one is used. */
const podCidrs = [
  '10.244.0.0/16',
  '10.245.0.0/16',
  '10.246.0.0/16',
  '100.96.0.0/16',
  '172.24.0.0/16',
] as const
const serviceCidrs = ['10.96.0.0/12', '10.112.0.0/12', '100.64.0.0/12', '172.20.0.0/16'] as const

/** Omits undefined fields, so that equal specs are deeply equal. */
export function given<T extends object>(fields: T): { [K in keyof T]: Exclude<T[K], undefined> } {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)) as {
    [K in keyof T]: Exclude<T[K], undefined>
  }
}

/** Those fields of a Cluster's or an InstanceGroup's `spec` that belong to a cloud, in the order of the schema. */
export function cloudFields(key: 'fields' | 'groupFields', spec: Partial<Record<string, unknown>>): object {
  const defined = (value: unknown): unknown =>
    Array.isArray(value) ? value.map(defined) : isObject(value) ? given(value) : value
  const names = Object.values(clouds).flatMap((cloud) => Object.keys(cloud[key]))
  return given(Object.fromEntries(names.map((name) => [name, defined(spec[name])])))
}

/** Facts outside the spec that affect its defaults. */
export interface DefaultsContext {
  /** Default CIDRs must not overlap these host routes. */
  taken?: readonly string[]
  /** The cluster's current spec. Its version, CIDRs, egress, UUID, healing, recycle bin and revoked keys are kept. */
  present?: ClusterSpec['spec'] | undefined
}

/** Returns the cluster with a default for every missing field. CIDRs set by the user are not changed. */
export function clusterWithDefaults(
  input: ClusterInput,
  { taken = [], present }: DefaultsContext = {},
): ClusterSpec {
  const spec = input.spec ?? {}
  const cloud = spec.cloud ?? (spec.hosts ? 'hosts' : 'local')
  const { podCidr, serviceCidr, machineCidr } = spec.networking ?? {}
  const others = [podCidr, serviceCidr, machineCidr, ...taken].filter((cidr) => cidr !== undefined)
  const uuid = cloud === 'aws' ? present?.aws?.uuid : undefined
  const repair = spec.repair ?? (spec.hosts && present?.repair)
  const recycleBin = spec.recycleBin ?? present?.recycleBin
  const revokedKeys = spec.backups?.revokedKeys ?? present?.backups?.revokedKeys
  const backups = revokedKeys ? { ...spec.backups, revokedKeys } : spec.backups
  // An empty list remains, so that the next update looks for releases to remove.
  const charts = spec.charts ?? (present && hadCharts(present, spec) ? [] : undefined)
  const { etcd, zones } = definitionOf({ cloud }).defaults
  return {
    apiVersion: input.apiVersion,
    kind: 'Cluster',
    metadata: { name: input.metadata.name },
    spec: {
      cloud,
      kubernetesVersion: withoutV(
        spec.kubernetesVersion ?? present?.kubernetesVersion ?? kubernetes.defaultVersion,
      ),
      zones: spec.zones ?? (spec.hosts ? [hostsZone] : [...zones]),
      topology: spec.topology ?? 'private',
      networking: {
        kind: present?.networking.kind ?? 'vxlan',
        podCidr: present?.networking.podCidr ?? freeRange(podCidrs, others),
        serviceCidr: present?.networking.serviceCidr ?? freeRange(serviceCidrs, others),
        clusterDomain: (spec.hosts && present?.networking.clusterDomain) ?? 'cluster.local',
        ...given(spec.networking ?? {}),
      },
      egress: spec.egress ?? present?.egress ?? 'nat',
      api: {
        port: (spec.hosts && present?.api.port) ?? ports.apiserver,
        extraNames: [],
        ...given(spec.api ?? {}),
      },
      etcd: {
        main: { ...etcd.main, ...given(spec.etcd?.main ?? {}) },
        events: { ...etcd.events, ...given(spec.etcd?.events ?? {}) },
        ...settingsIn(spec.etcd ?? {}, ['extraArgs']),
        ...(spec.etcd?.autoDefrag === undefined ? {} : { autoDefrag: spec.etcd.autoDefrag }),
      },
      podSecurity: spec.podSecurity ?? 'warn',
      ...(spec.dnsZone === undefined ? {} : { dnsZone: spec.dnsZone }),
      cloudLabels: spec.cloudLabels ?? {},
      addons: { storage: true, loadBalancer: true, metricsServer: true, ...given(spec.addons ?? {}) },
      ...(charts === undefined ? {} : { charts: charts.map((chart) => given(chart)) }),
      ...(backups === undefined ? {} : { backups: given(backups) }),
      ...(recycleBin && { recycleBin: given(recycleBin) }),
      ...(spec.periodicTrial === undefined ? {} : { periodicTrial: spec.periodicTrial }),
      ...(spec.agents && { agents: given(spec.agents) }),
      ...(spec.notifications && { notifications: given(spec.notifications) }),
      ...settingsIn(spec, CLUSTER_SETTINGS),
      ...cloudFields('fields', {
        ...spec,
        repair,
        ...(uuid !== undefined && { aws: { uuid, ...spec.aws } }),
      }),
    },
  }
}

const hadCharts = (present: ClusterSpec['spec'], next: NonNullable<ClusterInput['spec']>): boolean =>
  present.charts !== undefined ||
  (present.addons.rook === true && !next.addons?.rook) ||
  (isNetworkPreset(present.networking.kind) &&
    (next.networking?.kind ?? present.networking.kind) !== present.networking.kind)

/** Returns the group with a default for every missing field, except seats, which `assignSeats` assigns. */
export function groupWithDefaults(input: InstanceGroupInput): InstanceGroupSpec {
  const { role, size, securityGroups, nodeLabels, taints, zones, ...optional } = input.spec
  return {
    apiVersion: input.apiVersion,
    kind: 'InstanceGroup',
    metadata: { name: input.metadata.name, cluster: input.metadata.cluster },
    spec: {
      role: role === 'master' || role === 'control-plane' ? 'master' : 'node',
      zones,
      size: size ?? 1,
      ...given(optional),
      securityGroups: securityGroups ?? [],
      nodeLabels: nodeLabels ?? {},
      taints: taints ?? [],
    },
  }
}

const letters = 'abcdefghijklmnopqrstuvwxyz'

/** Assigns the first free letter to every master group without a seat, in the order of the groups. */
export function assignSeats(groups: readonly InstanceGroupSpec[]): InstanceGroupSpec[] {
  const taken = new Set(groups.map((group) => group.spec.seat))
  return groups.map((group) => {
    if (group.spec.role !== 'master' || group.spec.seat !== undefined) return group
    const seat = [...letters].find((letter) => !taken.has(letter))
    if (seat === undefined) return group
    taken.add(seat)
    return { ...group, spec: { ...group.spec, seat } }
  })
}
