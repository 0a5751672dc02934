import { InvalidInputError, type Problem } from '../../../base/errors.ts'
import { asStep } from '../../../base/events.ts'
import { fetchAssets } from '../../../operations/cluster/prepare.ts'
import { withOperationLock } from '../../../operations/lock.ts'
import type { Operation } from '../../../operations/operation.ts'
import { versionError, withoutV } from '../../../spec/kubernetes-version.ts'
import { keys } from '../../../state/store/keys.ts'
import { observeAppLocations } from '../operations/observe.ts'
import { withSession } from '../operations/session.ts'
import { observeHealth } from '../operations/status.ts'
import { isForeign, readFleet } from '../records.ts'
import { failingChecks, pinCheck } from '../status.ts'
import { type ClusterUpgrade, observeCluster } from './observe.ts'
import {
  drainLosses,
  type PlannedTurn,
  planFleetUpgrade,
  planTurn,
  type UpgradeFacts,
  type UpgradeStep,
} from './plan.ts'
import { readTurn, writeTurn } from './record.ts'
import { type TurnOptions, takeTurn } from './turn.ts'

export interface FleetUpgradeOptions extends TurnOptions {
  /** Also if clients use APIs that the new version removes. */
  force: boolean
  /** Otherwise the upgrade is only planned, and nothing is stored. */
  carryOut: boolean
}

export interface FleetUpgrade {
  fleet: string
  kubernetesVersion: string
  state: 'planned' | 'complete'
  steps: UpgradeStep[]
  /** What each step `upgrade-cluster` consists of. */
  clusters: Pick<ClusterUpgrade, 'cluster' | 'steps'>[]
  problems: Problem[]
}

interface Checked {
  facts: UpgradeFacts
  turns: PlannedTurn[]
  clusters: ClusterUpgrade[]
  problems: Problem[]
}

/**
 * Upgrades a fleet's clusters one at a time, while the others run its applications. It can be killed at any moment and
 * run again.
 * @throws InvalidInputError with the problems of all clusters. Nothing was changed then.
 */
export async function upgradeFleet(
  operation: Operation,
  name: string,
  given: FleetUpgradeOptions,
): Promise<FleetUpgrade> {
  const problem = versionError(given.version)
  if (problem) throw new InvalidInputError(problem.message, [], problem.remedy)
  const options = { ...given, version: withoutV(given.version) }
  // A lock is a record in the store, so an unknown fleet must not get one.
  await readFleet(operation.store, name)
  const run = async (): Promise<FleetUpgrade> => {
    const checked = await checkAll(operation, name, options)
    const turns = options.carryOut ? await takeTurns(operation, name, checked, options) : checked.turns
    return {
      fleet: name,
      kubernetesVersion: options.version,
      state: options.carryOut ? 'complete' : 'planned',
      steps: turns.flatMap(({ steps }) => steps),
      clusters: checked.clusters.flatMap(({ cluster, steps }) =>
        steps.length > 0 ? { cluster, steps } : [],
      ),
      problems: checked.problems,
    }
  }
  // This is not the fleet's own lock: each drain takes that one, and applications may change during an upgrade that
  // takes hours.
  return options.carryOut ? withOperationLock(operation, keys.fleetUpgrade(name), run) : run()
}

async function checkAll(operation: Operation, name: string, options: FleetUpgradeOptions): Promise<Checked> {
  const { store, report } = operation
  const [fleet, unfinished] = await Promise.all([readFleet(store, name), readTurn(store, name)])
  const clusters: ClusterUpgrade[] = []
  const all = [...fleet.members, fleet.hub]
  for (const cluster of all.filter((one) => !isForeign(fleet, one))) {
    const asked = { ...options, isUnfinished: cluster === unfinished?.cluster }
    const observe = () => observeCluster(operation.fork({}), cluster, asked)
    clusters.push(await asStep(report, `check-${cluster}`, `Check ${cluster}`, observe))
  }
  const facts: UpgradeFacts = {
    version: options.version,
    outdated: clusters.filter(({ steps }) => steps.length > 0).map(({ cluster }) => cluster),
    foreign: all.filter((one) => !clusters.some(({ cluster, wanted }) => cluster === one && wanted)),
    unfinished,
    // The first turn pins what is not pinned yet.
    failing: failingChecks(
      (await observeHealth(operation, name)).checks.filter((one) => one.name !== pinCheck),
    ),
  }
  const { turns, problems } = planFleetUpgrade(fleet, facts)
  const drained = turns.flatMap(({ steps }) =>
    steps.filter(({ action }) => action === 'drain-member').map((step) => step.name),
  )
  const observed = await withSession(operation, [fleet], (session) =>
    observeAppLocations(session, fleet, fleet),
  )
  problems.push(...drainLosses(fleet, drained, observed, options.leaveDataBehind))
  problems.push(...clusters.flatMap((one) => one.problems))
  if (problems.every(({ severity }) => severity !== 'error')) return { facts, turns, clusters, problems }
  throw new InvalidInputError(
    `The fleet ${name} cannot be upgraded to Kubernetes ${options.version}`,
    problems,
    'Nothing was changed.',
  )
}

async function takeTurns(
  operation: Operation,
  name: string,
  { facts, turns, clusters }: Checked,
  options: TurnOptions,
): Promise<PlannedTurn[]> {
  const { store } = operation
  // A build or a download may take long or fail, so no member is drained meanwhile.
  for (const { wanted, steps } of clusters)
    if (wanted && steps.length > 0) await fetchAssets(operation, wanted)
  const taken: PlannedTurn[] = []
  for (const { cluster } of turns) {
    // The user may have drained or removed a member since the plan was made.
    const fleet = await readFleet(store, name)
    if (![fleet.hub, ...fleet.members].includes(cluster)) continue
    const turn = planTurn(fleet, cluster, facts)
    await takeTurn(operation, name, turn, options)
    taken.push(turn)
  }
  // The cluster of an unfinished turn may have left the fleet.
  await writeTurn(store, name, undefined)
  return taken
}
