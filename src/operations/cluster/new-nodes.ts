import type { MachineType } from '../../clouds/cloud.ts'
import { controlPlaneTaint } from '../../kube/api/master-taint.ts'
import type { Taint } from '../../kube/api/objects.ts'
import type { NodeSettings } from '../../kube/kubeadm/former-nodes.ts'
import { hostnameLabel, zoneLabel } from '../../kube/scheduling/read.ts'
import type { NodeFacts } from '../../kube/scheduling/replacement.ts'
import { type DeclaredSettings, parseTaint } from '../../kube/succession/user-settings.ts'
import type { InstanceGroupSpec } from '../../spec/types.ts'

/** The nodes that a plan's new machines will become, for the scheduler model. Pure. */

export const typeLabel = 'node.kubernetes.io/instance-type'
/** The kernel and kubelet's reservation take the rest. */
const usableMemoryShare = 0.92

export interface Replacement {
  /** What the old machine's group declared when it was created. */
  had: DeclaredSettings | undefined
  gets: DeclaredSettings
  /** What users gave the old node. */
  moved: NodeSettings
  zone: string
  /** Set if the machine type changes. */
  types?: { had: MachineType; gets: MachineType } | undefined
}

const repelling = (taints: readonly Taint[]): Taint[] =>
  taints.filter(({ effect }) => effect !== 'PreferNoSchedule')

/** Controllers are assumed to label it as they labelled the old node. */
export function replacementOf(old: NodeFacts, { had, gets, moved, zone, types }: Replacement): NodeFacts {
  const name = `the replacement of ${old.name}`
  const newValue = (key: string, value: string): string => {
    if (value === old.name || key === hostnameLabel) return name
    if (key.endsWith('/zone') && value === old.labels[zoneLabel]) return zone
    if (types && key.endsWith('kubernetes.io/instance-type')) return types.gets.name
    return types && key.endsWith('kubernetes.io/arch') ? types.gets.architecture : value
  }
  const labels = Object.entries(old.labels).flatMap(([key, value]) =>
    had && key in had.nodeLabels ? [] : [[key, newValue(key, value)]],
  )
  const ofRole = old.taints.filter(({ key }) => key === controlPlaneTaint.key)
  return {
    ...old,
    name,
    labels: { ...Object.fromEntries(labels), ...moved.labels, ...gets.nodeLabels },
    taints: repelling([...ofRole, ...gets.taints.map(parseTaint), ...moved.taints]),
    isReady: true,
    isUnreachable: false,
    allocatable: types ? resized(old.allocatable, types.had, types.gets) : old.allocatable,
  }
}

function resized(
  allocatable: NodeFacts['allocatable'],
  had: MachineType,
  gets: MachineType,
): NodeFacts['allocatable'] {
  const { cpu = 0, memory = 0 } = allocatable
  const kept = Object.entries(allocatable).filter(([name]) => gets.hasGpus || !name.endsWith('/gpu'))
  return {
    ...Object.fromEntries(kept),
    cpu: cpu + 1000 * (gets.cpus - had.cpus),
    memory: memory + usableMemoryShare * (gets.memoryBytes - had.memoryBytes),
  }
}

/**
 * A node in each zone of a group that grows.
 * @param like stands in for what the spec does not say, such as the operating system
 */
export const nodesAddedTo = ({ metadata, spec }: InstanceGroupSpec, like: NodeFacts): NodeFacts[] =>
  spec.zones.map((zone) => {
    const name = `a new machine of ${metadata.name} in ${zone}`
    const common = Object.entries(like.labels).filter(([key]) =>
      /kubernetes\.io\/(os|arch|region)$/.test(key),
    )
    const own = { [hostnameLabel]: name, [zoneLabel]: zone, 'holdfast.dev/group': metadata.name }
    return {
      ...like,
      name,
      labels: { ...Object.fromEntries(common), ...own, ...spec.nodeLabels },
      taints: repelling(spec.taints.map(parseTaint)),
      isReady: true,
      isUnreachable: false,
      reportsResources: false,
    }
  })
