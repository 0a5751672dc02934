import type { Machine } from '../../../core/inventory.ts'
import { excessRecords, goneMachinesKept, readMachineEvents } from '../../../state/store/events.ts'
import { keys } from '../../../state/store/keys.ts'
import { type StateStore, StoreDeniedError } from '../../../state/store/store.ts'
import type { AgentContext } from '../../context.ts'

/**
 * Deletes heartbeats of machines that the cloud no longer lists, and all but their newest event records. Their
 * names are never reused. The store is only read if the set of machines has changed since the last call.
 * @action remove-dead-nodes
 */
export function forgetDeadMachines(
  context: Pick<AgentContext, 'identity' | 'provider' | 'store'>,
): (machines: readonly Pick<Machine, 'id'>[]) => Promise<void> {
  const { cluster } = context.identity
  let cleanedFor: string | undefined
  return async (machines) => {
    const present = machines
      .map(({ id }) => id)
      .sort()
      .join()
    if (present === cleanedFor) return
    const written = await context.store.list(keys.machines(cluster))
    // Read after the store: a machine that has written a heartbeat is listed for as long as it lives.
    const alive = (await context.provider.machines()).map(({ id }) => keys.machine(cluster, id))
    for (const key of written) if (!alive.includes(key)) await context.store.delete(key)
    // A local cloud or an IAM role from an earlier release denies this.
    await forgetEvents(context.store, cluster, machines).catch((error: unknown) => {
      if (!(error instanceof StoreDeniedError)) throw error
    })
    cleanedFor = present
  }
}

async function forgetEvents(
  store: StateStore,
  cluster: string,
  machines: readonly Pick<Machine, 'id'>[],
): Promise<void> {
  const alive = machines.map(({ id }) => id)
  const living = new Set(alive.map((id) => keys.events(cluster, id)))
  const gone = (await store.list(keys.allEvents(cluster))).filter((key) => !living.has(key))
  if (gone.length <= goneMachinesKept) return
  for (const machine of excessRecords(await readMachineEvents(store, cluster), alive))
    await store.delete(keys.events(cluster, machine))
}
