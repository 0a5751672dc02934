import type { Problem } from '../../base/errors.ts'
import { legacyProblems } from '../../core/legacy.ts'
import { applyProblems, issuerProblems } from '../../core/plan/apply-problems.ts'
import { brokenMachines } from '../../core/plan/health.ts'
import { type OutdatedMachine, outdatedMachines } from '../../core/plan/machine-settings.ts'
import type { MaxUnavailable } from '../../core/plan/max-unavailable.ts'
import { withParallelUpgrades, workersAtOnce } from '../../core/plan/max-unavailable.ts'
import { type QuorumLine, quorumProblems, simulateQuorum } from '../../core/plan/quorum-line.ts'
import { volumeProblems } from '../../core/plan/recorded-volumes.ts'
import { beginRoll, healthProblems, type Roll } from '../../core/plan/roll.ts'
import { planSteps, type Replacements } from '../../core/plan/rolling-update.ts'
import { endedBy } from '../../core/plan/take-back.ts'
import type { DrainSettings, PlanStep } from '../../core/steps.ts'
import { presetCharts } from '../../spec/charts/presets.ts'
import type { Declaration } from '../../spec/types.ts'
import { validateDeclaration } from '../../spec/validate.ts'
import { refuseUnfinishedDeletion } from '../../state/declared.ts'
import { readSeatRecords } from '../../state/store/etcd-records.ts'
import { planDestination } from '../backups/destination.ts'
import type { PlannedCharts } from '../charts/plan.ts'
import { type Cluster, type Operation, openCluster } from '../operation.ts'
import { planSettings, type SettingsPlan } from '../settings/records.ts'
import { observeInside } from './health.ts'
import { lossWarnings } from './losses.ts'

/** The steps of a change, and problems that prevent it. */
export interface Plan {
  cluster: string
  /** As it is stored, without the change that is planned. */
  declared: Cluster
  settings: SettingsPlan
  /** Missing if the cluster has never had charts. */
  charts: PlannedCharts | undefined
  /** The same array that `applyCluster` carries out. */
  steps: readonly PlanStep[]
  /** etcd after each step. */
  quorum: readonly QuorumLine[]
  problems: readonly Problem[]
  /** The data that is deleted with the machines that the plan removes. `problems` has these too. */
  losses: readonly Problem[]
  /** Machines that will still have old settings after this plan. */
  outdated: readonly OutdatedMachine[]
  /** What was wrong before its first step. */
  roll: Roll
}

export interface PlanOptions {
  /** Also replaces running machines with old settings. */
  replace?: Replacements
  /** Plans for a declaration that is not stored yet. */
  change?: (declaration: Declaration) => Declaration
  /** The declaration before a change that is stored already. It knows the groups that were removed. */
  former?: Declaration
  drain?: DrainSettings
  /** On existing hosts: how many workers are upgraded at once. Default: 1. */
  maxUnavailable?: MaxUnavailable
  /** Does not query the running cluster. Its state can change the steps, but never causes an error. */
  errorsOnly?: boolean
  /** Leaves out the problems that the cloud and the programs would find. Their checks open ports on hosts. */
  stepsOnly?: boolean
  /** For a restore: leaves the destination of backups and the texts of references as they are. */
  keepsDestination?: boolean
  /** Leaves releases as they are, and does not read the references of charts. */
  keepsCharts?: boolean
}

/** Compares the declaration with what exists. Changes nothing. */
export async function planCluster(
  operation: Operation,
  cluster: string,
  {
    replace,
    change = (same) => same,
    former,
    drain,
    maxUnavailable,
    errorsOnly,
    stepsOnly,
    keepsDestination,
    keepsCharts,
  }: PlanOptions = {},
): Promise<Plan> {
  const declared = await openCluster(operation, cluster)
  await refuseUnfinishedDeletion(operation.store, cluster)
  const settings = await (keepsCharts ? planSettingsWithoutCharts : planSettings)(
    operation,
    change(declared.declaration),
    {
      keepsTexts: keepsDestination ?? false,
    },
  )
  const { declaration } = settings
  const { cloud, provider } = declared
  const seats = await readSeatRecords(operation.store, cluster)
  const [inventory, found, agentSha256] = await Promise.all([
    cloud.observe(cluster),
    stepsOnly ? [] : provider.check(declaration),
    provider.agentSha256(),
  ])
  const plain = planSteps(declaration, inventory, { agentSha256, seats }, replace)
  // Only masters with agents have seats.
  const runs = seats.length > 0 && inventory.machines.some(({ role }) => role === 'master')
  const withHealth = endedBy(plain, inventory).length > 0
  const { cordoned = [], health = undefined } =
    runs && !errorsOnly ? await observeInside(declared, { withHealth }) : {}
  const facts = { agentSha256, seats, cordoned, broken: brokenMachines(health) }
  const general = planSteps(declaration, inventory, facts, replace)
  const copies = keepsDestination ? undefined : await planDestination(operation, declaration.cluster)
  const renewed =
    replace?.force && !replace.machines
      ? (replace.groups ?? declaration.groups.map(({ metadata }) => metadata.name))
      : []
  const workers = inventory.machines.filter(({ role }) => role === 'node').length
  const ofCloud = withParallelUpgrades(
    await provider.plan(cluster, general, declaration, renewed),
    workersAtOnce(workers, maxUnavailable),
  )
  const isCreated =
    inventory.machines.length + inventory.volumes.length > 0 &&
    !ofCloud.some(({ action }) => action === 'found-cluster')
  const charts =
    keepsCharts || !needsCharts(declaration)
      ? undefined
      : await (await import('../charts/plan.ts')).planCharts(operation, declared, declaration, {
          endpoint: inventory.endpoint,
          isCreated,
          stepsOnly,
        })
  // Charts need a way to the API.
  const access = ofCloud.filter(({ isAccessOnly }) => isAccessOnly)
  // First, so that nothing changes if the destination does not work.
  const steps = [
    ...(copies?.steps ?? []),
    ...settings.steps,
    ...access,
    ...(charts?.first ?? []),
    ...ofCloud.filter(({ isAccessOnly }) => !isAccessOnly),
    ...(charts?.last ?? []),
  ]
  const quorum = simulateQuorum(steps, inventory)
  const replaced = new Set(steps.flatMap((step) => ('machine' in step ? [step.machine] : [])))
  const outdated = outdatedMachines(declaration, inventory, agentSha256)
  const ended = errorsOnly ? [] : endedBy(general, inventory)
  const losses = await lossWarnings(
    declared,
    inventory.machines.filter(({ id }) => ended.includes(id)),
    [...declaration.groups, ...(former ?? declared.declaration).groups],
  )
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
      ...issuerProblems(declaration.cluster, inventory),
      ...legacyProblems(declaration, inventory, steps),
      ...quorumProblems(steps, quorum),
      ...volumeProblems(seats, inventory.volumes),
      ...found,
      ...(copies?.problems ?? []),
      ...(stepsOnly ? [] : await settings.problems(inventory)),
      ...(charts?.problems ?? []),
      ...healthProblems(steps, health),
      ...losses,
    ],
    losses,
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
  // Otherwise the update would end by forgetting the stored texts of the charts.
  return { ...plan, declaration: { ...plan.declaration, cluster } }
}

/** A cluster without masters has no API to ask. */
const needsCharts = (declaration: Declaration): boolean =>
  (declaration.cluster.spec.charts !== undefined || presetCharts(declaration).length > 0) &&
  declaration.groups.some(({ spec }) => spec.role === 'master' && spec.size > 0)
