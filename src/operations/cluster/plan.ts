import type { Problem } from '../../base/errors.ts'
import type { PlanRequest } from '../../control-plane/control-plane.ts'
import { applyProblems } from '../../core/plan/apply-problems.ts'
import { lossesAmong } from '../../core/plan/consent.ts'
import type { OutdatedMachine } from '../../core/plan/machine-settings.ts'
import { type QuorumLine, quorumProblems, simulateQuorum } from '../../core/plan/quorum-line.ts'
import { beginRoll, type Roll } from '../../core/plan/roll.ts'
import type { DrainSettings, PlanStep } from '../../core/steps.ts'
import { presetCharts } from '../../spec/charts/presets.ts'
import { describeRecycleBin } from '../../spec/recycle-bin.ts'
import type { Declaration } from '../../spec/types.ts'
import { validateDeclaration } from '../../spec/validate.ts'
import { refuseUnfinishedDeletion } from '../../state/declared.ts'
import { planDestination } from '../backups/destination.ts'
import type { PlannedCharts } from '../charts/plan.ts'
import { type Cluster, type Operation, openCluster } from '../operation.ts'
import { planSettings, type SettingsPlan } from '../settings/records.ts'
import { findLosses, isUnknown, lossProblems, machinesThatBlockChecks } from './losses.ts'
import { type PredictionCache, predictReplacements } from './predict.ts'

/** The steps of a change, and problems that prevent it. */
export interface Plan {
  cluster: string
  /** As it is stored, without the change that is planned. */
  declared: Cluster
  settings: SettingsPlan
  /** Missing if the cluster has never had charts. */
  charts: PlannedCharts | undefined
  /** The same array that `applyCluster` runs. */
  steps: readonly PlanStep[]
  /** etcd after each step. */
  quorum: readonly QuorumLine[]
  problems: readonly Problem[]
  /** The applications that the plan stops, and the volumes that it strands. `problems` has these too. */
  disruptions: readonly Problem[]
  /** Consequences that no step states. */
  notes: readonly string[]
  /** Machines that will still have old settings after this plan. */
  outdated: readonly OutdatedMachine[]
  /** What was wrong before its first step. */
  roll: Roll
}

export interface PlanOptions extends Omit<PlanRequest, 'stored'> {
  /** Plans for a spec that is not stored yet. */
  change?: (declaration: Declaration) => Declaration
  /** The spec before an already stored change. It still lists the removed groups. */
  former?: Declaration
  drain?: DrainSettings
  /** For a restore: leaves the backup destination and the stored contents of references unchanged. */
  keepsDestination?: boolean
  /** Leaves releases as they are, and does not read the references of charts. */
  keepsCharts?: boolean
  cache?: PredictionCache
}

/** Compares the spec with what exists. Changes nothing. */
export async function planCluster(
  operation: Operation,
  cluster: string,
  options: PlanOptions = {},
): Promise<Plan> {
  const { change = (same) => same, former, drain, keepsDestination, keepsCharts, cache, ...request } = options
  const { replace, errorsOnly, stepsOnly } = request
  const declared = await openCluster(operation, cluster, 'strict')
  await refuseUnfinishedDeletion(operation.store, cluster)
  const settings = await (keepsCharts ? planSettingsWithoutCharts : planSettings)(
    operation,
    change(declared.declaration),
    {
      keepsTexts: keepsDestination ?? false,
    },
  )
  const { declaration } = settings
  const { provider, declaration: stored } = declared
  const machines = await provider.plan(declaration, { ...request, stored })
  const { inventory, isCreated, health, terminated = [] } = machines
  const copies = keepsDestination ? undefined : await planDestination(operation, declaration.cluster)
  const charts =
    keepsCharts || !needsCharts(declaration)
      ? undefined
      : await (await import('../charts/plan.ts')).planCharts(operation, declared, declaration, {
          endpoint: inventory.endpoint,
          isCreated,
          stepsOnly,
        })
  const shared = await provider.revisions?.plan(declaration, copies?.planned)
  const all = [
    // First, so that nothing changes if the backup destination does not work.
    ...(copies?.steps ?? []),
    ...settings.steps,
    ...(shared?.steps ?? []),
    // Charts need access to the API.
    ...machines.steps.filter(({ isAccessOnly }) => isAccessOnly),
    ...(charts?.first ?? []),
    ...machines.steps.filter(({ isAccessOnly }) => !isAccessOnly),
    ...(charts?.last ?? []),
  ]
  // If the state store is only a cache, its settings records matter only to the other steps.
  const steps = shared && all.length === settings.steps.length ? [] : all
  const quorum = simulateQuorum(steps, inventory)
  const replaced = new Set(steps.flatMap((step) => ('machine' in step ? [step.machine] : [])))
  const outdated = (await provider.outdated?.(declaration, inventory)) ?? []
  const groups = [...declaration.groups, ...(former ?? stored).groups]
  // Once such a master has been replaced, the later steps check their machines themselves.
  const isDeferred = machinesThatBlockChecks(health).some((id) => replaced.has(id))
  const renewed = steps.flatMap((step) => (step.action === 'replace-machine' ? step.machine : []))
  const leaving = terminated.flatMap(({ id }) => (renewed.includes(id) ? [] : id))
  const losses = stepsOnly
    ? []
    : lossProblems(
        await findLosses(operation, declared, terminated, groups, leaving),
        (loss) => isDeferred && isUnknown(loss),
      )
  // The machines' health decides which of them go, and which can be checked.
  const needsHealth = lossesAmong(losses).length > 0 || steps.some((step) => 'removes' in step)
  const planFully = (): Promise<Plan> => planCluster(operation, cluster, { ...options, errorsOnly: false })
  if (errorsOnly && !stepsOnly && needsHealth && !operation.deletesData) return planFully()
  const predicted =
    stepsOnly || !replace
      ? { problems: [], notes: [] }
      : await predictReplacements(operation, declared, { declaration, inventory, steps, health, cache })
  // The steps follow, so a later plan has to look again.
  if (former && cache) cache.found = undefined
  // An unhealthy machine is replaced whatever that does to its pods.
  if (errorsOnly && predicted.problems.some(({ severity }) => severity === 'error')) return planFully()
  const disruptions = errorsOnly
    ? lossesAmong(machines.losses ?? [])
    : [...(machines.losses ?? []), ...predicted.problems]
  const { spec } = declaration.cluster
  const startsAgents = !isCreated || steps.some(({ action }) => action === 'start-agent')
  return {
    cluster,
    declared,
    settings,
    charts,
    steps,
    quorum,
    problems: [
      ...validateDeclaration(declaration),
      ...applyProblems(declaration, inventory),
      ...quorumProblems(steps, quorum),
      ...machines.problems,
      ...(shared?.problems ?? []),
      ...(copies?.problems ?? []),
      ...(stepsOnly ? [] : await settings.problems(inventory)),
      ...(charts?.problems ?? []),
      ...losses,
      ...disruptions,
    ],
    disruptions,
    notes: [
      ...(startsAgents && spec.recycleBin ? [`The recycle bin ${describeRecycleBin(spec)}.`] : []),
      ...predicted.notes,
    ],
    outdated: outdated.filter(({ machine }) => !replaced.has(machine.id)),
    roll: beginRoll(steps, inventory, health, {
      outdated: replace && !replace.machines ? outdated.map(({ machine }) => machine.id) : [],
      isTrial: outdated.some(({ isTrial }) => isTrial),
      cloudOnly: drain?.cloudOnly ?? false,
    }),
  }
}

const planSettingsWithoutCharts: typeof planSettings = async (operation, given, options) => {
  const { cluster } = given
  const { charts: _, ...spec } = cluster.spec
  const plan = await planSettings(operation, { ...given, cluster: { ...cluster, spec } }, options)
  // Otherwise the update would prune the stored contents of the charts' references.
  return { ...plan, declaration: { ...plan.declaration, cluster } }
}

/** A cluster without masters has no API to query. */
const needsCharts = (declaration: Declaration): boolean =>
  (declaration.cluster.spec.charts !== undefined || presetCharts(declaration).length > 0) &&
  declaration.groups.some(({ spec }) => spec.role === 'master' && spec.size > 0)
