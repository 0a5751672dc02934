import type { InstanceGroupSpec } from '../../spec/types.ts'
import type { Machine } from '../inventory.ts'
import type { PlanStep } from '../steps.ts'
import { emptiestZone } from './zones.ts'

/**
 * The zone in which each of a group's replaced machines is expected to get its replacement. A surge machine starts
 * while the old one still runs, so it is often in another zone. Pure.
 */
export function replacementZones(
  { metadata: { name }, spec }: InstanceGroupSpec,
  machines: readonly Machine[],
  steps: readonly PlanStep[],
): Map<string, string> {
  const replaced = steps.flatMap((step) =>
    step.action === 'replace-machine' && step.group === name ? step : [],
  )
  const removed = steps.flatMap((step) => (step.action === 'set-group' ? (step.removes ?? []) : []))
  const own = machines
    .filter(({ id, group }) => group === name && !removed.includes(id))
    .sort((one, other) => one.bootedAt.localeCompare(other.bootedAt))
  const { spread } = replaced[0] ?? {}
  const staying = own.filter(({ id, state }) => state !== 'stopped' && !spread?.leaving.includes(id))
  const chosen = spread?.zones.slice(staying.length) ?? []
  const taken = own.map(({ zone }) => zone)
  const surge = replaced.filter(({ shrink }) => shrink).length
  // An interrupted command has left these.
  const spares = taken.slice(spec.size, spec.size + surge)
  const launch = (): void => {
    const zone = chosen.shift() ?? emptiestZone(spec.zones, taken) ?? ''
    taken.push(zone)
    spares.push(zone)
  }
  while (spares.length < surge) launch()
  const zones = new Map<string, string>()
  for (const { machine, shrink } of replaced) {
    const zone = own.find(({ id }) => id === machine)?.zone ?? ''
    const claim = (): string | undefined => spares.splice(Math.max(0, spares.indexOf(zone)), 1)[0]
    const running = claim()
    if (taken.includes(zone)) taken.splice(taken.indexOf(zone), 1)
    if (!shrink) launch()
    zones.set(machine, running ?? claim() ?? zone)
  }
  return zones
}
