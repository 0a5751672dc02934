import { defaultRootVolumeGib } from '../../spec/aws.ts'
import { tokenIssuerOf } from '../../spec/service-accounts.ts'
import { changedSettings, fingerprintOf, sortedJson } from '../../spec/settings/of-group.ts'
import type { Declaration, InstanceGroupSpec } from '../../spec/types.ts'
import type { Inventory, Machine } from '../inventory.ts'
import type { MachineSettings, UserData } from '../user-data.ts'

/** The settings for a group's new machines. */
export function userDataFor(
  declaration: Omit<Declaration, 'groups'>,
  group: InstanceGroupSpec,
  agentSha256: string,
): UserData & { settings: MachineSettings } {
  const { cluster } = declaration
  const fingerprint = fingerprintOf(declaration, group)
  const machineType = group.spec.mixedInstancesPolicy?.instances?.[0] ?? group.spec.machineType
  const { role, seat, image, rootVolumeSizeGib, rawDisks, nodeLabels, taints } = group.spec
  const { api, etcd, kubernetesVersion, podSecurity } = cluster.spec
  const tokenIssuer = tokenIssuerOf(cluster)
  return {
    cluster: cluster.metadata.name,
    group: group.metadata.name,
    role,
    ...(seat === undefined ? {} : { seat }),
    kubernetesVersion,
    agentSha256,
    settings: {
      ...(machineType === undefined ? {} : { machineType }),
      ...(image === undefined ? {} : { image }),
      ...(rootVolumeSizeGib === undefined ? {} : { rootVolumeSizeGib }),
      ...(rawDisks?.length ? { rawDisks } : {}),
      nodeLabels,
      taints,
      ...(fingerprint && { fingerprint }),
      ...(role === 'master'
        ? {
            apiNames: [...(api.dnsName === undefined ? [] : [api.dnsName]), ...api.extraNames],
            etcdQuotaBytes: { main: etcd.main.quotaBytes, events: etcd.events.quotaBytes },
            podSecurity,
            ...(tokenIssuer && { tokenIssuer }),
          }
        : {}),
    },
  }
}

const compared: [what: string, of: (settings: MachineSettings) => unknown][] = [
  ['machine type', ({ machineType }) => machineType ?? 'default'],
  ['image', ({ image }) => image ?? 'default'],
  ['root volume', ({ rootVolumeSizeGib }) => `${rootVolumeSizeGib ?? defaultRootVolumeGib} GiB`],
  ['raw disks', ({ rawDisks }) => rawDisks],
  ['labels', ({ nodeLabels }) => nodeLabels],
  ['taints', ({ taints }) => taints],
  ['certificate names', ({ apiNames }) => apiNames],
  ['etcd quota', ({ etcdQuotaBytes }) => etcdQuotaBytes],
  ['pod security', ({ podSecurity }) => podSecurity ?? 'warn'],
  ['token issuer', ({ tokenIssuer }) => tokenIssuer],
]

/**
 * Describes how two sets of user data differ: `Kubernetes 1.36.3 → 1.37.3`, `labels`. The settings of a legacy machine
 * are unknown, but its agent always differs.
 */
export function differences(current: UserData, wanted: UserData): string[] {
  const [had, gets] = [current.settings, wanted.settings]
  return [
    ...difference('Kubernetes', current.kubernetesVersion, wanted.kubernetesVersion),
    ...(had && gets ? compared.flatMap(([what, of]) => difference(what, of(had), of(gets))) : []),
    ...changedSettings(had?.fingerprint, gets?.fingerprint),
    ...(current.agentSha256 === wanted.agentSha256 ? [] : ['agent']),
  ]
}

function difference(what: string, before: unknown, after: unknown): string[] {
  // Labels are equal in any order.
  if (sortedJson(before) === sortedJson(after)) return []
  return typeof after === 'string' ? [`${what} ${before} → ${after}`] : [what]
}

export interface OutdatedMachine {
  machine: Machine
  /** See `differences`. */
  differences: string[]
  /** Its replacement's components get a different version or different settings. */
  isTrial: boolean
}

/** Machines whose settings differ from their group's current ones. Pure. */
export function outdatedMachines(
  declaration: Declaration,
  { machines, otherImages = {} }: Pick<Inventory, 'machines' | 'otherImages'>,
  agentSha256: string,
): OutdatedMachine[] {
  const wanted = new Map(
    declaration.groups.map((group) => [group.metadata.name, userDataFor(declaration, group, agentSha256)]),
  )
  return machines.flatMap((machine) => {
    const data = wanted.get(machine.group)
    const current = machine.userData
    if (!data || !current) return []
    const images = current.settings?.image === data.settings.image ? otherImages[machine.id] : undefined
    const found = [...differences(current, data), ...difference('image', images?.had, images?.gets)]
    const isTrial =
      current.kubernetesVersion !== data.kubernetesVersion ||
      changedSettings(current.settings?.fingerprint, data.settings.fingerprint).length > 0
    return found.length > 0 ? [{ machine, differences: found, isTrial }] : []
  })
}
