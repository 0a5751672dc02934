import { type HoldfastError, hasCode, InvalidInputError, type Problem, warning } from '../../base/errors.ts'
import type { Inventory, Machine } from '../../core/inventory.ts'
import type { Declaration, InstanceGroupSpec } from '../../spec/types.ts'
import { declaredClusters, readDeclared } from '../../state/declared.ts'
import { type Heartbeat, readHeartbeat, repairsIn } from '../../state/store/heartbeats.ts'
import type { StateStore } from '../../state/store/store.ts'
import type { Cluster, Operation } from '../operation.ts'

/**
 * All declared clusters, or the named one.
 * @param leftOut called for each cluster with a corrupt or too new spec. The cluster is skipped, unless it was
 * requested by name or no other can be read.
 * @throws HoldfastError `cluster-not-found`; `store-corrupt` or `invalid-input` for a corrupt spec.
 */
export async function listClusters(
  store: StateStore,
  name: string | undefined,
  leftOut: (problem: Problem) => void,
): Promise<Declaration[]> {
  const names = name === undefined ? await declaredClusters(store) : [name]
  const found: Declaration[] = []
  const damaged: { cluster: string; error: HoldfastError }[] = []
  for (const cluster of names) {
    try {
      found.push((await readDeclared(store, cluster)).declaration)
    } catch (error) {
      if (!isUnreadable(error)) throw error
      damaged.push({ cluster, error })
    }
  }
  const [first] = damaged
  if (first && found.length === 0) throw first.error
  for (const { cluster, error } of damaged) leftOut(damageOf(cluster, error))
  return found
}

const isUnreadable = (error: unknown): error is HoldfastError =>
  error instanceof InvalidInputError || hasCode(error, 'format-too-new', 'store-corrupt')

const damageOf = (cluster: string, { message, remedy }: HoldfastError): Problem =>
  warning(cluster, message, remedy ?? `\`holdfast get cluster ${cluster}\` shows what is wrong.`)

export async function listGroups(store: StateStore, cluster: string): Promise<InstanceGroupSpec[]> {
  return (await readDeclared(store, cluster)).declaration.groups
}

/** The cluster's resources in its cloud. */
export async function listInventory(cluster: Cluster): Promise<Inventory> {
  return cluster.cloud.observe(cluster.name)
}

/** A machine with its last heartbeat, if there is one. */
export interface ListedMachine extends Machine {
  isSpare?: boolean
  heartbeat?: Heartbeat
  /** How it differs from its group; see `differences` in `src/core/plan/machine-settings.ts`. */
  differences?: string[]
  /** For an unhealthy machine: when it will be restarted or replaced, or why not. */
  repair?: string
}

export async function listMachines(operation: Operation, cluster: Cluster): Promise<ListedMachine[]> {
  const { declaration, cloud } = cluster
  const [inventory, asked] = await Promise.all([
    cloud.observe(cluster.name),
    cluster.provider.repairs?.(declaration.cluster),
  ])
  const outdated = new Map(
    (await cluster.provider.outdated?.(declaration, inventory))?.map((one) => [
      one.machine.id,
      one.differences,
    ]),
  )
  const listed: ListedMachine[] = await Promise.all(
    inventory.machines.map(async (machine) => {
      const heartbeat = await readHeartbeat(operation.store, cluster.name, machine.id)
      const differences = outdated.get(machine.id)
      // Plans treat existing hosts as one zone, and their spares as workers.
      const host = declaration.cluster.spec.hosts?.find(({ name }) => name === machine.id)
      const declared = host && { zone: host.zone ?? machine.zone, isSpare: machine.group === 'spares' }
      return {
        ...machine,
        ...declared,
        ...(heartbeat ? { heartbeat } : {}),
        ...(differences ? { differences } : {}),
      }
    }),
  )
  const repairs =
    asked ?? repairsIn(listed.map(({ role, heartbeat }) => (role === 'master' ? heartbeat : undefined)))
  return listed.map((machine) => {
    const repair = repairs.get(machine.id)
    return repair ? { ...machine, repair } : machine
  })
}
