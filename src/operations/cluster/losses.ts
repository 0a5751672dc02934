import { messageOf, type Problem, warning } from '../../base/errors.ts'
import type { Progress } from '../../base/events.ts'
import { rethrowTooNew } from '../../base/format.ts'
import { until } from '../../base/until.ts'
import type { Machine } from '../../core/inventory.ts'
import { lostData, refuseLosses } from '../../core/plan/consent.ts'
import { dataLoss, describeLoss, type Loss } from '../../core/plan/data-loss.ts'
import type { Health } from '../../core/plan/health.ts'
import type { NodeData, OwnedClaim, Unknown } from '../../core/stored-data.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { readOwnedClaims } from '../../kube/api/live-objects.ts'
import { readNodeData } from '../../kube/api/node-data.ts'
import { andList } from '../../spec/nearest.ts'
import type { InstanceGroupSpec } from '../../spec/types.ts'
import { readGenesis } from '../../state/store/etcd-records.ts'
import { withAdminApi } from '../access/admin-entry.ts'
import { type Cluster, type Operation, throwIfStopped } from '../operation.ts'

const answerTimeoutMs = 10_000
/** With `--cloudonly`, the previous step may have replaced the only master. */
const apiReturnsWithinMs = 3 * 60_000

export type RemovedMachine = Pick<Machine, 'id' | 'userData'> & { group?: string }

/** By machine. */
export type Losses = ReadonlyMap<string, readonly Loss[]>

/** Whether a loss needs no consent. It is still reported. */
export type Excuse = (loss: Loss, machine: string) => boolean

export const isUnknown = ({ kind }: Loss): boolean => kind === 'unknown'

/** A cluster whose etcd has never formed cannot have any data. */
export async function hasRun({ store }: Pick<Operation, 'store'>, cluster: string): Promise<boolean> {
  return readGenesis(store, cluster, 'main').then(
    (genesis) => genesis !== undefined && (genesis.phase === 'formed' || genesis.generation > 1),
    () => true,
  )
}

/**
 * What terminating each machine would delete.
 * @param leaving those of them that get no replacement
 */
export async function findLosses(
  operation: Pick<Operation, 'store'>,
  cluster: Cluster,
  machines: readonly RemovedMachine[],
  groups: readonly InstanceGroupSpec[] = cluster.declaration.groups,
  leaving: readonly string[] = [],
): Promise<Losses> {
  if (machines.length === 0) return new Map()
  const ids = machines.map(({ id }) => id)
  const read = async (api: KubeApi): Promise<Stored> => {
    const [data, claims] = await Promise.all([readNodeData(api, ids), readOwnedClaims(api)])
    return { data, claims }
  }
  const stored: Stored =
    cluster.declaration.cluster.spec.hosts || (await hasRun(operation, cluster.name))
      ? await withAdminApi(cluster, read, { timeoutMs: answerTimeoutMs }).catch((error: unknown) => ({
          data: rethrowTooNew(error) ?? { unknown: messageOf(error).split('\n')[0] ?? '' },
        }))
      : { data: { volumes: [], pods: [], daemons: [] } }
  return new Map(
    machines.map((machine) => {
      const group = groups.find(({ metadata }) => metadata.name === machine.group)?.spec
      return [machine.id, dataLoss({ machine, group, leaving, ...stored })]
    }),
  )
}

interface Stored {
  data: NodeData | Unknown
  claims?: readonly OwnedClaim[] | Unknown
}

/** Omits machines that lose nothing. */
export const describeLosses = (losses: Losses): Map<string, string> =>
  new Map([...losses].flatMap(([id, lost]) => (lost.length > 0 ? [[id, describeLoss(lost)] as const] : [])))

/** The problems for `refuseLosses`. Machines that lose the same share one. */
export function lossProblems(losses: Losses, isExcused: Excuse = () => false): Problem[] {
  return [false, true].flatMap((excused) => {
    const some = new Map(
      [...losses].map(([id, lost]) => [id, lost.filter((loss) => isExcused(loss, id) === excused)]),
    )
    return [...Map.groupBy(describeLosses(some), ([, lost]) => lost)].map(([lost, same]) =>
      (excused ? warning : lostData)(
        'data',
        `removing ${same.length > 1 ? 'each of ' : ''}${andList(same.map(([id]) => id))} loses ${lost}`,
        same.every(([id]) => some.get(id)?.every(isUnknown))
          ? 'Holdfast finds data through the Kubernetes API. See `holdfast validate cluster`.'
          : 'etcd backups do not contain this data. Copy it first, unless it has replicas elsewhere.',
      ),
    )
  })
}

/**
 * The masters that may be why the API cannot tell what they hold, and that have never been healthy. A taint would prove
 * nothing, because pods can tolerate it. Pure.
 */
export function machinesThatBlockChecks(health: Pick<Health, 'machines'> | undefined): string[] {
  const { machines = [] } = health ?? {}
  return machines.flatMap(({ id, role, crash }) => (role === 'master' && crash !== undefined ? id : []))
}

/**
 * Checks again right before machines are removed, because data can appear while a plan runs.
 * @throws InvalidInputError if they hold data, or the API stays unreachable
 */
export async function refuseNewLosses(
  operation: Operation,
  cluster: Cluster,
  machines: readonly RemovedMachine[],
  { isExcused = () => false, progress }: { isExcused?: Excuse; progress?: Progress },
): Promise<void> {
  if (operation.deletesData) return
  const check = async (isLast: boolean): Promise<Losses | undefined> => {
    throwIfStopped(operation)
    const losses = await findLosses(operation, cluster, machines)
    const isSettled = [...losses].every(([id, lost]) =>
      lost.every((one) => !isUnknown(one) || isExcused(one, id)),
    )
    if (isSettled || isLast) return losses
    progress?.('waiting for the API, to check for data')
    return undefined
  }
  const losses = await until(check, { timeoutMs: apiReturnsWithinMs, everyMs: 2_000 })
  const state = `The command stopped before removing ${andList(machines.map(({ id }) => id))}.`
  refuseLosses(operation, lossProblems(losses ?? new Map(), isExcused), state)
}
