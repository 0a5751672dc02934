import type { Machine } from '../../core/inventory.ts'
import type { ComponentName } from '../../core/quorum/components.ts'
import type { Cluster, Operation } from '../operation.ts'
import { changeInTurn } from './component.ts'
import { lookAtComponents } from './observe.ts'

/** Restarts those components of a master that started before `changedMs`. Others have read the files already. */
export async function restartOlder(
  { operation, cluster, masters }: { operation: Operation; cluster: Cluster; masters: readonly Machine[] },
  master: Machine,
  names: readonly ComponentName[],
  changedMs: number,
): Promise<void> {
  const seen = await lookAtComponents(cluster.provider, [master])
  const older = seen.filter(
    ({ component, since }) => names.includes(component) && since && Date.parse(since) < changedMs,
  )
  if (older.length === 0) return
  const place = {
    cloud: cluster.cloud,
    agents: cluster.provider,
    cluster: cluster.name,
    masters: [...masters],
    chosen: [master],
  }
  // With fewer masters, nothing can restart without an interruption.
  const force = masters.length < 3
  await changeInTurn(operation, place, 'restart', {
    names: older.map(({ component }) => component),
    rolling: true,
    force,
  })
}
