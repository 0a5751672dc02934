import { rethrowTooNew } from '../../base/format.ts'
import { legacyProblems } from '../../core/legacy.ts'
import { issuerProblems } from '../../core/plan/apply-problems.ts'
import { brokenMachines, type Health } from '../../core/plan/health.ts'
import { volumeProblems } from '../../core/plan/recorded-volumes.ts'
import { terminatedBy } from '../../core/plan/revert.ts'
import { healthProblems } from '../../core/plan/roll.ts'
import { planSteps } from '../../core/plan/rolling-update.ts'
import { type ZonalClaim, zonalClaimsOf } from '../../core/plan/zones.ts'
import type { Declaration } from '../../spec/types.ts'
import { readSeatRecords } from '../../state/store/etcd-records.ts'
import type { MachinePlan, PlanRequest } from '../control-plane.ts'
import { openCheckContext, type SeatCluster } from './checks/checks.ts'
import { observeHealth } from './checks/health.ts'
import { cordonedNodes } from './checks/unfinished.ts'
import { boundZonalClaims } from './checks/volume-zones.ts'

/** Plans instance groups, volumes and replacements, and lets the cloud adapt the steps. */
export async function planSeats(
  at: SeatCluster,
  declaration: Declaration,
  { replace, errorsOnly, stepsOnly }: PlanRequest,
): Promise<MachinePlan> {
  const { store, cloud, cluster } = at
  const seats = await readSeatRecords(store, cluster)
  const [inventory, preflight, agentSha256] = await Promise.all([
    cloud.observe(cluster),
    stepsOnly ? [] : cloud.check(declaration),
    cloud.agentSha256(),
  ])
  const { machines, volumes } = inventory
  // Health checks are slow, and only decide the order of terminations. A draft shows whether there are any.
  const draft = planSteps(declaration, inventory, { agentSha256, seats }, replace)
  const isRunning = seats.length > 0 && machines.some(({ role }) => role === 'master')
  const {
    cordoned,
    health,
    claims = zonalClaimsOf(inventory),
  } = (isRunning &&
    !errorsOnly &&
    (await observeNodes(at, terminatedBy(draft, inventory).length > 0).catch(rethrowTooNew))) ||
  {}
  const facts = {
    agentSha256,
    seats,
    cordoned,
    broken: brokenMachines(health),
    ...(cloud.placeWorkers && { claims }),
  }
  const general = planSteps(declaration, inventory, facts, replace)
  const renewed =
    replace?.force && !replace.machines
      ? (replace.groups ?? declaration.groups.map(({ metadata }) => metadata.name))
      : []
  const adapted = await cloud.plan(cluster, general, declaration, renewed)
  const placed = await cloud.placeWorkers?.(adapted, { declaration, inventory, claims })
  const steps = placed?.steps ?? adapted
  const ended = terminatedBy([...general, ...steps], inventory)
  return {
    inventory,
    steps,
    problems: [
      ...issuerProblems(declaration.cluster, inventory),
      ...legacyProblems(declaration, inventory, steps),
      ...volumeProblems(seats, volumes),
      ...preflight,
      ...(placed?.problems ?? []),
      ...healthProblems(steps, health),
    ],
    isCreated: machines.length + volumes.length > 0,
    terminated: machines.filter(({ id }) => ended.includes(id)),
    losses: placed?.losses,
    health,
  }
}

/** Planning continues if this fails because the cluster is unreachable. */
async function observeNodes(
  at: SeatCluster,
  withHealth: boolean,
): Promise<{ cordoned: string[]; health?: Health; claims?: ZonalClaim[] }> {
  const context = await openCheckContext(at)
  try {
    const health = withHealth ? await observeHealth(context) : undefined
    const [cordoned, claims] = await Promise.all([
      cordonedNodes(context).catch(() => []),
      at.cloud.placeWorkers && boundZonalClaims(context).catch(() => undefined),
    ])
    return { health, cordoned, claims }
  } finally {
    context.close()
  }
}
