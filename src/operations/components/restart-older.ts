import type { Followers } from '../../control-plane/seats/follow.ts'
import type { Machine } from '../../core/inventory.ts'
import type { ComponentName } from '../../core/quorum/components.ts'
import { changeInTurn } from './component.ts'
import { lookAtComponents } from './observe.ts'

/** Restarts those components of a master that started before `changedMs`. Others have read the files already. */
export async function restartOlder(
  { operation, cloud, cluster, masters }: Followers,
  master: Machine,
  names: readonly ComponentName[],
  changedMs: number,
): Promise<void> {
  const seen = await lookAtComponents(cloud, [master])
  const older = seen.filter(
    ({ component, since }) => names.includes(component) && since && Date.parse(since) < changedMs,
  )
  if (older.length === 0) return
  const place = { cloud, cluster, masters: [...masters], chosen: [master] }
  // With fewer masters, nothing can restart without an interruption.
  const force = masters.length < 3
  await changeInTurn(operation, place, 'restart', {
    names: older.map(({ component }) => component),
    rolling: true,
    force,
  })
}
