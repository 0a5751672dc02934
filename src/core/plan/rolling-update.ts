import { hasFixedSize } from '../../spec/aws.ts'
import { inSeatOrder } from '../../spec/master-groups.ts'
import { andList } from '../../spec/nearest.ts'
import type { Declaration, InstanceGroupSpec } from '../../spec/types.ts'
import type { Inventory, Machine, ObservedGroup } from '../inventory.ts'
import type { NodeStep, PlanStep } from '../steps.ts'
import { type ApplyFacts, heldVersion, planApply, setGroup } from './create.ts'
import { outdatedMachines, userDataFor } from './machine-settings.ts'
import { planRemovals } from './remove-masters.ts'
import { halfRemoved, planUncordon, terminatedBy } from './revert.ts'
import { countIn, type ZonalClaim } from './zones.ts'

/** Which machines to replace; all outdated ones when nothing is set. */
export interface Replacements {
  /** Also replace machines that are up to date. */
  force?: boolean
  groups?: readonly string[]
  machines?: readonly string[]
}

export interface RunningFacts extends ApplyFacts {
  /** Unhealthy machines. */
  broken?: readonly string[]
  /** Nodes that Holdfast has cordoned. */
  cordoned?: readonly string[]
  /** Set on a cloud whose volumes are zonal. */
  claims?: readonly ZonalClaim[]
  /** Workers with data on their own disks. */
  withData?: readonly string[]
}

/**
 * The steps to reach the declared state. With `replacements`, they also replace running machines. Pure.
 * Unhealthy machines are replaced first, then masters one at a time, then each group's workers in batches. After an
 * interruption, the next plan continues with the machines that are still outdated, or reverts what was started.
 */
export function planSteps(
  declaration: Declaration,
  inventory: Inventory,
  facts: RunningFacts,
  replacements?: Replacements,
): PlanStep[] {
  const { broken = [], cordoned = [] } = facts
  const removals = planRemovals(declaration, inventory, facts, broken)
  const removed = terminatedBy(removals, inventory)
  const replaced = machinesToReplace(declaration, inventory, facts, replacements)
    .filter(({ machine }) => !removed.includes(machine.id))
    .sort((one, other) => one.rank - other.rank)
  const byGroup = Map.groupBy(replaced, ({ machine }) => machine.group)
  const masters = inSeatOrder(declaration.groups)
    .filter(({ spec }) => spec.role === 'master')
    .flatMap(({ metadata }) => byGroup.get(metadata.name) ?? [])
    .sort((one, other) => one.rank - other.rank)
  // A kubelet must not be newer than an apiserver, so during an upgrade even unhealthy workers wait for the masters.
  const mayGoEarly = heldVersion(declaration, inventory) === undefined
  const workers = declaration.groups
    .filter(({ spec }) => spec.role === 'node')
    .map((group) => rollWorkers(declaration, group, inventory, facts, byGroup.get(group.metadata.name) ?? []))
  const brokenWorkers = workers.flatMap(({ urgent }) => urgent)
  const steps = [
    // `rollWorkers` updates the worker groups that it rolls.
    ...planApply(declaration, inventory, facts).filter(
      (step) => step.action !== 'set-group' || step.group.role === 'master' || !byGroup.has(step.group.name),
    ),
    ...masters.filter(isBroken).map(replaceStep),
    ...(mayGoEarly ? brokenWorkers : []),
    ...removals,
    ...masters.filter((one) => !isBroken(one)).map(replaceStep),
    ...(mayGoEarly ? [] : brokenWorkers),
    ...workers.flatMap(({ rest }) => rest),
  ].map((step) => withSurplus(step, inventory, facts))
  // The other groups get the new version as soon as no master holds it back.
  const ended = terminatedBy(steps, inventory)
  const staying = { ...inventory, machines: inventory.machines.filter(({ id }) => !ended.includes(id)) }
  const isReleased = !mayGoEarly && heldVersion(declaration, staying) === undefined
  const released = declaration.groups
    .filter(({ metadata, spec }) => isReleased && spec.role === 'node' && !byGroup.has(metadata.name))
    .map((group) => {
      const userData = userDataFor(declaration, group, facts.agentSha256)
      return setGroup(group, userData, `new machines get Kubernetes ${userData.kubernetesVersion}`)
    })
  return [...planUncordon(cordoned, inventory, steps), ...steps, ...released]
}

/** Lists the workers to remove when a group shrinks, unhealthy ones first. */
function withSurplus(
  step: PlanStep,
  { machines }: Inventory,
  { broken, claims, withData }: RunningFacts,
): PlanStep {
  if (step.action !== 'set-group') return step
  const removes = surplusWorkers(step.group, machines, broken, claims, withData).map(({ id }) => id)
  if (removes.length === 0) return step
  return { ...step, reason: `${step.reason}; removes ${andList(removes)}`, removes }
}

interface Replaced {
  machine: Machine
  reason: string
  rank: (typeof ranks)[keyof typeof ranks]
}

/** An interrupted drain is resumed before another one starts. */
const ranks = { broken: 0, cordoned: 1, other: 2 } as const

const isBroken = ({ rank }: Replaced): boolean => rank === ranks.broken

function machinesToReplace(
  declaration: Declaration,
  inventory: Inventory,
  { agentSha256, seats, broken = [], cordoned = [] }: RunningFacts,
  replacements: Replacements | undefined,
): Replaced[] {
  const { force = false, groups, machines } = replacements ?? { machines: [] as string[] }
  const returning = halfRemoved(declaration, inventory, seats)
  const outdated = new Map(
    outdatedMachines(declaration, inventory, agentSha256).map((one) => [
      one.machine.id,
      one.differences.join(', '),
    ]),
  )
  const declared = new Set(declaration.groups.map(({ metadata }) => metadata.name))
  return inventory.machines.flatMap((machine): Replaced[] => {
    if (returning.includes(machine))
      return [
        {
          machine,
          reason: 'its removal was interrupted, so a new machine takes over the seat',
          rank: ranks.broken,
        },
      ]
    const isMeant =
      declared.has(machine.group) &&
      (groups?.includes(machine.group) ?? true) &&
      (machines?.includes(machine.id) ?? true)
    const reason = outdated.get(machine.id) ?? (force ? 'as requested' : undefined)
    if (!isMeant || reason === undefined) return []
    if (broken.includes(machine.id))
      return [{ machine, reason: `${reason}; it is unhealthy`, rank: ranks.broken }]
    return [{ machine, reason, rank: cordoned.includes(machine.id) ? ranks.cordoned : ranks.other }]
  })
}

const replaceStep = ({ machine: { id, group, role }, reason }: Replaced): NodeStep => ({
  where: `machine ${id}`,
  reason,
  action: 'replace-machine',
  machine: id,
  group,
  role,
})

/** A percentage such as `25%` may give a fraction. */
const machinesIn = (most: number | string, size: number): number =>
  typeof most === 'number' ? most : (Number.parseInt(most, 10) / 100) * size

/**
 * `maxSurge` more machines start first, then the group's machines are replaced in batches. The last ones are only
 * removed, since their replacements are already running. `urgent` has the steps up to the last unhealthy machine.
 */
function rollWorkers(
  declaration: Declaration,
  group: InstanceGroupSpec,
  inventory: Inventory,
  facts: RunningFacts,
  selected: readonly Replaced[],
): { urgent: PlanStep[]; rest: PlanStep[] } {
  if (selected.length === 0) return { urgent: [], rest: [] }
  const { size, rollingUpdate = {} } = group.spec
  const { maxSurge = 1, maxUnavailable = 0 } = rollingUpdate
  const observed = inventory.groups.find(({ name }) => name === group.metadata.name)
  /** A group that also scales down removes some machines first. They need no replacement. */
  const remainingWith = (surge: number): readonly Replaced[] => {
    if (!observed || observed.size <= size + surge || !hasFixedSize(declaration.cluster, group.spec))
      return selected
    const surplus = surplusWorkers(
      { ...observed, zones: group.spec.zones, size: size + surge },
      inventory.machines,
      facts.broken,
      facts.claims,
      facts.withData,
    )
    return selected.filter(({ machine }) => !surplus.includes(machine))
  }
  let surge = Math.min(Math.ceil(machinesIn(maxSurge, size)), selected.length)
  while (remainingWith(surge).length < surge) surge--
  const replaced = remainingWith(surge)
  const batch = Math.max(1, surge + Math.floor(machinesIn(maxUnavailable, size)))
  const userData = userDataFor(declaration, group, facts.agentSha256)
  const grown = { ...group, spec: { ...group.spec, size: size + surge } }
  const unchanged =
    observed?.size === size + surge && JSON.stringify(observed.userData) === JSON.stringify(userData)
  const more = surge > 0 ? `${surge} more while others are replaced` : 'new machines get its settings'
  const first = unchanged ? [] : [setGroup(grown, userData, more)]
  const broken = replaced.filter(isBroken).length
  // The first healthy worker goes alone, so that a faulty change stops there.
  const beginsBatch = (index: number): boolean =>
    index === broken || (index < broken ? index : index - broken - 1) % batch === 0
  const steps = replaced.map(
    (one, index): PlanStep => ({
      ...replaceStep(one),
      ...(index < replaced.length - surge ? {} : { shrink: true }),
      ...(beginsBatch(index) ? {} : { beside: true }),
    }),
  )
  if (broken === 0) return { urgent: [], rest: [...first, ...steps] }
  return { urgent: [...first, ...steps.slice(0, broken)], rest: steps.slice(broken) }
}

/**
 * The machines to remove when a worker group shrinks: first those that are not running, then the `preferred` ones in
 * order, then those without data, then the newest, because the oldest are known to be stable. Pure.
 * @param claims with these, zones count before age: a zone with volumes keeps its last worker, and the fullest loses one
 */
export function surplusWorkers(
  { name, role, size, zones }: Pick<ObservedGroup, 'name' | 'role' | 'size'> & { zones?: readonly string[] },
  machines: readonly Machine[],
  preferred: readonly string[] = [],
  claims?: readonly ZonalClaim[],
  withData: readonly string[] = [],
): Machine[] {
  const own = machines.filter(({ group }) => group === name)
  if (role === 'master' || own.length <= size) return []
  const runs = ({ state }: Machine): number => Number(state === 'running')
  const rank = ({ id }: Machine): number =>
    preferred.includes(id) ? preferred.indexOf(id) : preferred.length
  const belongs = ({ zone }: Machine): number => Number(!claims || !zones || zones.includes(zone))
  const others = machines.filter((one) => one.role === 'node' && one.group !== name)
  const surplus: Machine[] = []
  while (own.length > size) {
    const byZone = Map.groupBy(own, ({ zone }) => zone)
    const peers = ({ zone }: Machine): number => (claims ? (byZone.get(zone)?.length ?? 0) : 0)
    const served = (one: Machine): number => (peers(one) === 1 ? countIn(claims ?? [], one.zone) : 0)
    const stranded = (one: Machine): number =>
      served(one) && (countIn(others, one.zone) > 0 ? 0 : served(one))
    own.sort(
      (one, other) =>
        runs(one) - runs(other) ||
        rank(one) - rank(other) ||
        belongs(one) - belongs(other) ||
        Number(withData.includes(one.id)) - Number(withData.includes(other.id)) ||
        stranded(one) - stranded(other) ||
        served(one) - served(other) ||
        peers(other) - peers(one) ||
        other.bootedAt.localeCompare(one.bootedAt),
    )
    surplus.push(...own.splice(0, 1))
  }
  return surplus
}
