import { HoldfastError } from '../../../base/errors.ts'
import { type HeldCluster, type Runtime, updateMachine } from './state.ts'

/**
 * A master restarts or terminates a machine of its own cluster. The mark is on disk when this returns, and the next pass
 * acts on it. A machine that is already gone needs nothing.
 * @throws HoldfastError `repair-denied` if `asking` is no master.
 */
export async function repairMachine(
  runtime: Runtime,
  held: HeldCluster,
  asking: string,
  id: string,
  action: 'restart' | 'terminate',
): Promise<void> {
  if (held.machines.get(asking)?.role !== 'master')
    throw new HoldfastError('repair-denied', `Only masters may ${action} machines, and ${asking} is not one`)
  const machine = held.machines.get(id)
  if (!machine) {
    const isElsewhere = [...runtime.clusters.values()].some(({ machines }) => machines.has(id))
    if (isElsewhere) throw new HoldfastError('repair-denied', `${id} is not a machine of ${held.name}`)
    return
  }
  if (machine.doomed || (action === 'restart' && machine.restart)) return
  const reason = `${asking} repairs it`
  await updateMachine(runtime.home, held, id, (now) =>
    action === 'restart' ? { ...now, restart: reason } : { ...now, doomed: reason },
  )
  runtime.wake()
}
