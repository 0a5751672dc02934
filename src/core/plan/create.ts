import { apiRecord } from '../../spec/aws.ts'
import { inSeatOrder } from '../../spec/master-groups.ts'
import { andList, counted } from '../../spec/nearest.ts'
import { type Declaration, ETCD_NAMES, type InstanceGroupSpec } from '../../spec/types.ts'
import type { Inventory, ObservedGroup, Volume } from '../inventory.ts'
import type { SeatRecord } from '../quorum/records.ts'
import type { CloudStep, StepDescription } from '../steps.ts'
import type { UserData } from '../user-data.ts'
import { differences, userDataFor } from './machine-settings.ts'
import { recordedVolumes } from './recorded-volumes.ts'
import { compareVersions, oldestMaster } from './versions.ts'

/** A plan's inputs besides the spec and the inventory. */
export interface ApplyFacts {
  agentSha256: string
  seats: readonly SeatRecord[]
}

/**
 * The steps from what exists to what is declared: only what is missing or different. Pure. Network, endpoint,
 * volumes, masters, workers; worker groups that are no longer declared go last. Masters that leave or move are
 * planned by `planRemovals`, and running machines keep their settings until a rolling update.
 */
export function planApply(declaration: Declaration, inventory: Inventory, facts: ApplyFacts): CloudStep[] {
  const groups = inSeatOrder(declaration.groups)
  const masters = groups.filter((group) => group.spec.role === 'master')
  const volumes = [...inventory.volumes, ...recordedVolumes(facts.seats)]
  const declared = new Set(groups.map((group) => group.metadata.name))
  const observed = new Map(inventory.groups.map((group) => [group.name, group]))
  const held = heldVersion(declaration, inventory)
  return [
    ...foundations(declaration, inventory),
    ...markParallel(masters.flatMap((group) => volumeSteps(declaration, group, volumes))),
    ...markParallel(
      groups.flatMap((group) => {
        const userData = userDataFor(declaration, group, facts.agentSha256)
        const isWorker = group.spec.role === 'node'
        const effective = isWorker && held !== undefined ? { ...userData, kubernetesVersion: held } : userData
        return groupStep(group, observed.get(group.metadata.name), inventory, effective)
      }),
      (step) => !stopsMaster(step, observed),
    ),
    ...inventory.groups
      .filter(({ name, role }) => role === 'node' && !declared.has(name))
      .map(
        ({ name }): CloudStep => ({
          where: `group ${name}`,
          reason: 'it is no longer declared; its nodes are drained first',
          action: 'delete-group',
          group: name,
          removes: inventory.machines.flatMap(({ id, group }) => (group === name ? id : [])),
        }),
      ),
  ]
}

function foundations({ cluster }: Declaration, inventory: Inventory): CloudStep[] {
  const { networking, egress, api } = cluster.spec
  const record = apiRecord(cluster)
  const steps: CloudStep[] = []
  if (!inventory.network)
    steps.push({
      where: `network ${networking.machineCidr ?? '(a free range)'}`,
      reason:
        egress === 'nat'
          ? 'machines can reach each other and the internet'
          : 'machines can reach only each other',
      action: 'create-network',
      ...(networking.machineCidr === undefined ? {} : { cidr: networking.machineCidr }),
      taken: [networking.podCidr, networking.serviceCidr],
      egress,
    })
  if (!inventory.endpoint)
    steps.push({
      where: `endpoint, port ${api.port}`,
      reason: `one address for all masters${record ? `, named ${record}` : ''}`,
      action: 'create-endpoint',
      port: api.port,
    })
  return steps
}

/** A stopped master (size 0) keeps its volumes, but gets no new ones. */
export function volumeSteps(
  { cluster }: Declaration,
  group: InstanceGroupSpec,
  volumes: readonly Pick<Volume, 'seat' | 'etcd'>[],
): CloudStep[] {
  const { seat, size, zones } = group.spec
  const [zone] = zones
  if (seat === undefined || zone === undefined || size === 0) return []
  return ETCD_NAMES.filter(
    (etcd) => !volumes.some((volume) => volume.seat === seat && volume.etcd === etcd),
  ).map((etcd) => ({
    where: `volume ${etcd} of seat ${seat}, zone ${zone}`,
    reason: `keeps the etcd ${etcd} data when machines are replaced`,
    action: 'create-volume',
    volume: { seat, etcd, zone, sizeGib: cluster.spec.etcd[etcd].volumeSizeGib },
  }))
}

/** Marks independent steps to run in parallel, except those that `mayRunBeside` rejects. */
export const markParallel = <T extends StepDescription>(
  steps: readonly T[],
  mayRunBeside: (step: T) => boolean = () => true,
): T[] => steps.map((step, index) => (index === 0 || !mayRunBeside(step) ? step : { ...step, beside: true }))

const stopsMaster = (step: CloudStep, observed: ReadonlyMap<string, ObservedGroup>): boolean =>
  step.action === 'set-group' &&
  step.group.role === 'master' &&
  step.group.size < (observed.get(step.group.name)?.size ?? 0)

/** A kubelet must not be newer than an apiserver: new workers get the old version until all masters are upgraded. */
export function heldVersion({ cluster }: Declaration, inventory: Inventory): string | undefined {
  const oldest = oldestMaster(inventory)
  return oldest !== undefined && compareVersions(oldest, cluster.spec.kubernetesVersion) < 0
    ? oldest
    : undefined
}

function groupStep(
  group: InstanceGroupSpec,
  observed: ObservedGroup | undefined,
  inventory: Inventory,
  userData: UserData,
): CloudStep[] {
  const { role, zones, seat } = group.spec
  if (observed && (observed.role !== role || (role === 'master' && !sameZones(observed.zones, zones))))
    return []
  if (
    role === 'master' &&
    inventory.volumes.some((volume) => volume.seat === seat && volume.zone !== zones[0])
  )
    return []
  const reason = observed ? changeReason(observed, group, userData) : newReason(group)
  return reason === undefined ? [] : [setGroup(group, userData, reason)]
}

export const setGroup = (
  { metadata: { name }, spec: { role, zones, size } }: InstanceGroupSpec,
  userData: UserData,
  reason: string,
): CloudStep => ({
  where: `group ${name}`,
  reason,
  action: 'set-group',
  group: { name, role, zones: [...zones], size },
  userData,
})

const newReason = ({ spec }: InstanceGroupSpec): string =>
  spec.role === 'master'
    ? `master in seat ${spec.seat}, zone ${spec.zones[0]}: replaced automatically if it fails`
    : `${counted(spec.size, 'machine')} in zone${spec.zones.length === 1 ? '' : 's'} ${andList(spec.zones)}: replaced automatically if they fail`

/** Why an existing group changes; undefined if it matches its spec. */
function changeReason(
  observed: ObservedGroup,
  group: InstanceGroupSpec,
  userData: UserData,
): string | undefined {
  const { size, zones, role } = group.spec
  const reasons: string[] = []
  if (observed.size !== size) {
    const direction = size > observed.size ? 'grows' : 'shrinks'
    const stopped = role === 'master' && size === 0 ? ': the master stops, but keeps its volumes' : ''
    reasons.push(`${direction} from ${observed.size} to ${counted(size, 'machine')}${stopped}`)
  }
  const usesFewer = observed.rebalances !== undefined && observed.zones.every((zone) => zones.includes(zone))
  if (!usesFewer && !sameZones(observed.zones, zones)) reasons.push(`zones change to ${andList(zones)}`)
  const changed = observed.userData ? differences(observed.userData, userData) : []
  if (changed.length > 0) reasons.push(`new machines get ${changed.join(', ')}`)
  return reasons.length > 0 ? reasons.join('; ') : undefined
}

export const sameZones = (a: readonly string[], b: readonly string[]): boolean =>
  a.length === b.length && [...a].sort().every((zone, index) => zone === [...b].sort()[index])
