import type { Declaration } from '../../spec/types.ts'
import type { Inventory, Machine, ObservedGroup } from '../inventory.ts'
import type { SeatRecord } from '../quorum/records.ts'
import type { PlanStep, UncordonStep } from '../steps.ts'
import type { ConvertStep } from './convert.ts'
import type { HostNode } from './host-node.ts'

/**
 * Partly removed masters that are back in the spec. They may be missing from the endpoint and from etcd. A new machine
 * fixes both: it registers with the endpoint, and claiming the seat clears `leaving`. Pure.
 */
export const halfRemoved = (
  { groups }: Declaration,
  { machines }: Pick<Inventory, 'machines'>,
  seats: readonly SeatRecord[],
): Machine[] =>
  machines.filter(
    ({ id, group }) =>
      seats.some(({ machine, leaving }) => leaving && machine === id) &&
      groups.some(({ metadata, spec }) => metadata.name === group && spec.size > 0),
  )

/** The machines that these steps terminate. */
export const terminatedBy = (
  steps: readonly PlanStep[],
  { machines }: Pick<Inventory, 'machines'>,
): string[] =>
  steps.flatMap((step) => {
    if (step.action === 'set-group') return step.removes ?? []
    if (step.action === 'delete-group')
      return machines.flatMap(({ id, group }) => (group === step.group ? [id] : []))
    return 'machine' in step && step.machine !== undefined ? [step.machine] : []
  })

/**
 * The machines that go because a step removes their group, or stops it, without choosing machines. A step that
 * changes many things at once lists the groups that remain.
 */
export function endedWithGroups(step: PlanStep, { machines }: Pick<Inventory, 'machines'>): Machine[] {
  const isStopped = ({ role, size }: ObservedGroup): boolean => role === 'master' && size === 0
  return machines.filter(({ group }) => {
    if (step.action === 'delete-group') return group === step.group
    if (step.action === 'set-group') return group === step.group.name && isStopped(step.group)
    if (!step.groups || step.isAccessOnly) return false
    return !step.groups.some((one) => one.name === group && !isStopped(one))
  })
}

const uncordonReason = 'becomes schedulable again: Holdfast cordoned it for a drain that did not finish'

/** Uncordons the machines that Holdfast cordoned and that these steps keep. Pure. */
export function planUncordon(
  cordoned: readonly string[],
  inventory: Pick<Inventory, 'machines'>,
  steps: readonly PlanStep[],
): UncordonStep[] {
  const ended = cordoned.length > 0 ? terminatedBy(steps, inventory) : []
  return inventory.machines
    .filter(({ id }) => cordoned.includes(id) && !ended.includes(id))
    .map(({ id }) => ({
      where: `node ${id}`,
      reason: uncordonReason,
      action: 'uncordon-node',
      node: id,
    }))
}

/**
 * The same on existing hosts. An upgrade uncordons its own nodes when it is done with them. An unreachable host may
 * still be rebooting, and its cordon protects it from fencing. Pure.
 */
export function planUncordonHosts(
  nodes: readonly HostNode[],
  upgrade: readonly ConvertStep[],
): ConvertStep[] {
  const names = nodes
    .filter(({ isDrained, unreachable }) => isDrained && !unreachable)
    .filter(
      ({ name }) => !upgrade.some((step) => step.action === 'upgrade-node' && step.nodes.includes(name)),
    )
    .map(({ name }) => name)
  if (names.length === 0) return []
  const votersAfter = nodes.filter(({ member }) => member === 'voter').length
  return [
    { action: 'uncordon-hosts', nodes: names, where: names.join(', '), reason: uncordonReason, votersAfter },
  ]
}
