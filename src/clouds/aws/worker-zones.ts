import { blocker, type Problem, warning } from '../../base/errors.ts'
import type { Inventory, Machine, ObservedGroup } from '../../core/inventory.ts'
import { sameZones, setGroup } from '../../core/plan/create.ts'
import { terminatedBy } from '../../core/plan/revert.ts'
import { countIn, describeClaims, strandedClaims, type ZonalClaim } from '../../core/plan/zones.ts'
import type { PlanStep, ZoneSpread } from '../../core/steps.ts'
import { enabledZoneCount, hasFixedSize, largestSize } from '../../spec/aws.ts'
import { andList } from '../../spec/nearest.ts'
import type { ClusterSpec, Declaration, InstanceGroupSpec } from '../../spec/types.ts'
import type { PlacedWorkers } from '../cloud.ts'

/** Decides which zones workers run in. `launch-zones.ts` makes AWS follow that. Everything here is pure. */

interface ZoneFacts {
  declaration: Declaration
  inventory: Inventory
  claims: readonly ZonalClaim[]
  /** The zones that already have a subnet. */
  deployedZones: readonly string[]
}

/** A worker group that exists and stays. */
interface Workers {
  group: InstanceGroupSpec
  observed: ObservedGroup
  machines: Machine[]
  /** The machines that the plan terminates, in order. */
  leaving: Machine[]
  /** Those that it terminates only because the group no longer has their zone. */
  outside: Machine[]
}

/**
 * The zones that an auto scaling group may use on its own.
 * @param workers the zone of each worker
 */
export function enabledZones(
  cluster: ClusterSpec,
  { spec }: InstanceGroupSpec,
  workers: readonly string[],
  present: readonly string[],
): string[] {
  const { zones } = spec
  const ordered = [...new Set([...workers, ...present, ...zones])].filter((zone) => zones.includes(zone))
  return ordered.slice(0, Math.max(enabledZoneCount(cluster, spec), new Set(workers).size))
}

/** Gives each step that starts or removes workers the zones to aim for, and reports the volumes left without a worker. */
export function placeWorkers(given: readonly PlanStep[], facts: ZoneFacts): PlacedWorkers {
  const { declaration, inventory, claims } = facts
  const problems: Problem[] = []
  const after: Pick<Machine, 'role' | 'zone'>[] = []
  let steps = [...given]
  for (const group of declaration.groups) {
    const { role, zones, size } = group.spec
    const workers = workersOf(group, facts, given)
    // AWS chooses the zones of a new group.
    const planned = workers ? spreadOver(workers, facts) : size >= zones.length ? zones : []
    after.push(...planned.map((zone) => ({ role, zone })))
    problems.push(...failoverWarnings(group, workers, declaration))
    if (!workers) continue
    steps = withZones(steps, workers, { zones: planned, leaving: workers.leaving.map(({ id }) => id) }, facts)
    problems.push(...refusals(workers, planned, given, facts), ...warnings(workers, planned, facts))
  }
  const already = strandedClaims(claims, inventory.machines)
  const lost = strandedClaims(claims, after).filter((one) => !already.includes(one))
  const message = `this plan leaves no worker that can attach ${describeClaims(lost)}`
  const remedy = 'The data is kept, but its pods stay Pending until their zone has a worker again.'
  return { steps, problems, losses: lost.length > 0 ? [warning('volumes', message, remedy)] : [] }
}

function workersOf(
  group: InstanceGroupSpec,
  { declaration, inventory }: ZoneFacts,
  steps: readonly PlanStep[],
): Workers | undefined {
  const observed = inventory.groups.find(({ name, role }) => name === group.metadata.name && role === 'node')
  if (!observed) return undefined
  const machines = inventory.machines.filter((one) => one.group === observed.name)
  const ended = terminatedBy(steps, inventory).flatMap((id) => machines.filter((one) => one.id === id))
  // `delete instance` must not take further workers, unless the deployment deletes their subnet.
  const isReplacing = steps.some(({ action }) => action === 'replace-machine')
  const { zones } = isReplacing ? declaration.cluster.spec : group.spec
  const outside = machines.filter((one) => !zones.includes(one.zone) && !ended.includes(one))
  return { group, observed, machines, outside, leaving: [...outside, ...ended] }
}

/**
 * The zone of each worker after the plan, with the new ones last, in launch order. Zones with volumes get a worker
 * first, then the emptiest ones. If there is a choice, workers stay in their zones.
 */
function spreadOver(
  { group: { spec }, observed, machines, leaving }: Workers,
  { declaration, inventory, claims }: ZoneFacts,
): string[] {
  const size = hasFixedSize(declaration.cluster, spec) ? spec.size : Math.max(spec.size, machines.length)
  const staying = machines.filter((one) => !leaving.includes(one) && one.state !== 'stopped')
  const workers = inventory.machines.filter(({ role, state }) => role === 'node' && state !== 'stopped')
  const added: { zone: string; order: number }[] = []
  const count = (zone: string): number => countIn(staying, zone) + countIn(added, zone)
  const predecessor = (zone: string) => leaving.filter((one) => one.zone === zone)[countIn(added, zone)]
  const need = (zone: string): number => {
    if (count(zone) > 0 || countIn(claims, zone) === 0) return 0
    return countIn(machines, zone) > 0 ? 2 : Number(countIn(workers, zone) === 0)
  }
  const use = (zone: string): number => (predecessor(zone) ? 2 : Number(observed.zones.includes(zone)))
  while (staying.length + added.length < size) {
    const [zone = ''] = spec.zones.toSorted(
      (one, other) => need(other) - need(one) || count(one) - count(other) || use(other) - use(one),
    )
    const old = predecessor(zone)
    added.push({ zone, order: old ? leaving.indexOf(old) : leaving.length })
  }
  return [...staying, ...added.sort((one, other) => one.order - other.order)].map(({ zone }) => zone)
}

function withZones(
  given: readonly PlanStep[],
  workers: Workers,
  spread: ZoneSpread,
  facts: ZoneFacts,
): PlanStep[] {
  const { group, observed } = workers
  const { name } = observed
  const steps = given.map((step) =>
    (step.action === 'set-group' && step.group.name === name) ||
    (step.action === 'replace-machine' && step.group === name)
      ? { ...step, spread }
      : step,
  )
  const deployment = steps.findIndex((step) => step.action === 'apply-stack' && !step.isAccessOnly)
  const early = beforeDeployment(workers, spread, facts).map((step) => ({ ...step, spread }))
  steps.splice(deployment < 0 ? steps.length : deployment, 0, ...early)
  const zones = enabledZones(facts.declaration.cluster, group, spread.zones, observed.zones)
  if (sameZones(zones, observed.zones) && !(observed.rebalances && group.spec.zones.length > 1)) return steps
  const reason = `AWS starts workers in ${andList(zones.sort())}, and terminates none to rebalance zones`
  const step: PlanStep = { where: `zones of group ${name}`, reason, action: 'set-zones', group: name, spread }
  return steps.toSpliced(steps.findLastIndex(({ isAccessOnly }) => isAccessOnly) + 1, 0, step)
}

/** A deployment cannot delete a subnet that has machines, and lets AWS choose the zones of a group that grows. */
function beforeDeployment(
  { group, observed, machines, outside }: Workers,
  spread: ZoneSpread,
  { declaration, claims }: ZoneFacts,
): PlanStep[] {
  const { spec } = group
  const moves = outside.map(
    ({ id, zone }): PlanStep => ({
      where: `machine ${id}`,
      reason: `group ${observed.name} no longer has zone ${zone}, and replaces it in another`,
      action: 'terminate-machine',
      machine: id,
    }),
  )
  const waiting = claims.filter(({ zone }) => spread.zones.includes(zone) && countIn(machines, zone) === 0)
  const mayMiss =
    hasFixedSize(declaration.cluster, spec) && observed.size < spec.size && spec.size < spec.zones.length
  if (!mayMiss || waiting.length === 0 || !observed.userData) return moves
  return [...moves, setGroup(group, observed.userData, `starts workers for ${describeClaims(waiting)}`)]
}

function refusals(
  { group, observed: { name }, machines, outside }: Workers,
  planned: readonly string[],
  steps: readonly PlanStep[],
  { declaration: { cluster, groups }, claims, deployedZones }: ZoneFacts,
): Problem[] {
  const { zones } = group.spec
  const path = `groups[${groups.indexOf(group)}].spec.zones`
  const update = `Run \`holdfast update cluster ${cluster.metadata.name}\` first.`
  const replaced = machines.filter(({ id }) =>
    steps.some((step) => step.action === 'replace-machine' && step.machine === id),
  )
  const lost = claims.filter(
    ({ zone }) => countIn(replaced, zone) > 0 && zones.includes(zone) && !planned.includes(zone),
  )
  if (lost.length > 0) {
    const message = `group ${name} has surplus workers, so the one that can attach ${describeClaims(lost)} would get no replacement`
    return [blocker(path, message, update)]
  }
  if (replaced.some(({ zone }) => !cluster.spec.zones.includes(zone)))
    return [blocker(path, `group ${name} has workers in a zone that the cluster no longer has`, update)]
  if (outside.length === 0 || zones.some((zone) => deployedZones.includes(zone))) return []
  const remedy = 'Add the new zones in one update, and remove the old ones in the next.'
  return [
    blocker(
      path,
      `the workers of group ${name} cannot move, because none of its zones is deployed yet`,
      remedy,
    ),
  ]
}

/** Warns when a plan limits a group to one of its zones, and whenever such a group has no worker. */
function failoverWarnings(
  group: InstanceGroupSpec,
  workers: Workers | undefined,
  { cluster, groups }: Declaration,
): Problem[] {
  const { metadata, spec } = group
  if (spec.zones.length === 1 || enabledZoneCount(cluster, spec) > 1) return []
  if (workers?.observed.zones.length === 1 && workers.machines.length > 0) return []
  const message = `the only worker of group ${metadata.name} stays in one zone, with its volumes, and does not fail over to another`
  const remedy = `Use two or more workers. If the zone is down or out of capacity, remove it with \`holdfast edit ig ${metadata.name}\`.`
  return [warning(`groups[${groups.indexOf(group)}].spec.size`, message, remedy)]
}

function warnings(
  { group, observed, machines }: Workers,
  planned: readonly string[],
  { declaration: { cluster, groups }, claims }: ZoneFacts,
): Problem[] {
  const { name } = observed
  const path = `groups[${groups.indexOf(group)}].spec`
  const counts = enabledZones(cluster, group, planned, observed.zones).map(
    (zone) => planned.filter((one) => one === zone).length,
  )
  const atRisk = counts.includes(0) ? claims.filter(({ zone }) => planned.includes(zone)) : []
  const most = largestSize(cluster, group.spec)
  const found: Problem[] = []
  if (Math.max(...counts) - Math.min(...counts) > 1) {
    const remedy = 'To even them out, run `holdfast delete instance` on a worker in the fullest zone.'
    found.push(
      warning(`${path}.zones`, `the workers of group ${name} are spread unevenly over its zones`, remedy),
    )
  } else if (atRisk.length > 0) {
    const message = `AWS may replace a failed worker of group ${name} in a zone where it cannot attach ${describeClaims(atRisk)}`
    found.push(
      warning(`${path}.zones`, message, 'Use one group per zone, or at least as many workers as zones.'),
    )
  }
  if (!hasFixedSize(cluster, group.spec) && machines.filter(({ state }) => state === 'running').length > most)
    found.push(
      warning(
        path,
        `when group ${name} shrinks to ${most}, AWS chooses which of ${andList(machines.map(({ id }) => id))} to terminate, regardless of their volumes`,
      ),
    )
  return found
}
