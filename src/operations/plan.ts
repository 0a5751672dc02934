import type { PlanStep } from '../clouds/cloud.ts'
import type { Problem } from '../common/errors.ts'
import { applyProblems } from '../plan/apply-problems.ts'
import { legacyProblems } from '../plan/legacy-machines.ts'
import { type OutdatedMachine, outdatedMachines } from '../plan/machine-settings.ts'
import { type QuorumLine, quorumProblems, simulateQuorum } from '../plan/quorum-line.ts'
import { volumeProblems } from '../plan/recorded-volumes.ts'
import { planSteps, type Replacements } from '../plan/rolling-update.ts'
import type { Declaration } from '../spec/types.ts'
import { validateDeclaration } from '../spec/validate.ts'
import { readSeatRecords } from '../store/etcd-records.ts'
import { type Declared, readDeclared, refuseUnfinishedDeletion } from './declared.ts'
import { currentAgent, type Operation } from './operation.ts'

/** The steps of a change, and problems that prevent it. */
export interface Plan {
  cluster: string
  declared: Declared
  /** The same array that `applyCluster` carries out. */
  steps: readonly PlanStep[]
  /** etcd after each step. */
  quorum: readonly QuorumLine[]
  problems: readonly Problem[]
  /** Machines that will still have old settings after this plan. */
  outdated: readonly OutdatedMachine[]
}

export interface PlanOptions {
  /** Also replaces running machines with old settings. */
  replace?: Replacements | undefined
  /** Plans for a declaration that is not stored yet. */
  change?: ((declaration: Declaration) => Declaration) | undefined
}

/** Compares the declaration with what exists. Changes nothing. */
export async function planCluster(
  operation: Operation,
  cluster: string,
  { replace, change = (same) => same }: PlanOptions = {},
): Promise<Plan> {
  const declared = await readDeclared(operation.store, cluster)
  await refuseUnfinishedDeletion(operation.store, cluster)
  const declaration = change(declared.declaration)
  const cloud = await operation.cloud(declaration.cluster.spec.cloud)
  const seats = await readSeatRecords(operation.store, cluster)
  const [inventory, found, agentSha256] = await Promise.all([
    cloud.observe(cluster),
    cloud.check(declaration),
    currentAgent(operation, cloud),
  ])
  const general = planSteps(declaration, inventory, { agentSha256, seats }, replace)
  const steps = (await cloud.ownSteps?.(cluster, general, declaration)) ?? general
  const quorum = simulateQuorum(steps, inventory)
  const replaced = new Set(steps.flatMap((step) => ('machine' in step ? [step.machine] : [])))
  return {
    cluster,
    declared,
    steps,
    quorum,
    problems: [
      ...validateDeclaration(declaration),
      ...applyProblems(declaration, inventory),
      ...legacyProblems(declaration, inventory, steps),
      ...quorumProblems(steps, quorum),
      ...volumeProblems(seats, inventory.volumes),
      ...found,
    ],
    outdated: outdatedMachines(declaration, inventory, agentSha256).filter(
      ({ machine }) => !replaced.has(machine.id),
    ),
  }
}
