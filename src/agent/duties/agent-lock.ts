import type { Machine } from '../../core/inventory.ts'
import { keys } from '../../state/store/keys.ts'
import { openLock, type StoreLock } from '../../state/store/lock.ts'
import type { AgentContext } from '../context.ts'
import { hasEnded } from '../proven-machines.ts'

/**
 * A lock among the masters of this cluster. A machine that the cloud no longer lists is dead and loses its locks at
 * once. One that is listed but stops renewing loses them after `termMs`.
 */
export function agentLock(
  {
    identity,
    store,
    surroundings,
    glance,
  }: Pick<AgentContext, 'identity' | 'store' | 'surroundings' | 'glance'>,
  name: string,
  termMs: number,
): StoreLock {
  const { cluster, machineId } = identity
  return openLock(store, keys.agentLock(cluster, name), {
    holder: machineId,
    termMs,
    async stateOf(holder) {
      // Left behind by the previous process of this agent: a machine runs one at a time.
      if (holder === machineId) return 'dead'
      const lists = (machines: readonly Machine[]) => machines.some(({ id }) => id === holder)
      const isThere = await glance()
        .then(async (seen) => lists(seen) || lists(await surroundings.machines()))
        .catch(() => true)
      if (isThere) return 'unknown'
      return (await hasEnded(surroundings, holder).catch(() => false)) ? 'dead' : 'unknown'
    },
  })
}
