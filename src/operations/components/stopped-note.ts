import { type ComponentName, componentNames } from '../../core/quorum/components.ts'
import { heartbeatFormat, stoppedPart } from '../../state/store/heartbeats.ts'
import { keys } from '../../state/store/keys.ts'
import type { StateStore } from '../../state/store/store.ts'

/**
 * Writes into a machine's heartbeat what is stopped on purpose there. Its agent does that too, but it may be silent, and
 * the machine would then be repaired. Never fails: components must also stop and start without the state store.
 */
export async function noteStopped(
  store: StateStore,
  cluster: string,
  machine: string,
  stopped: readonly ComponentName[],
): Promise<void> {
  const key = keys.machine(cluster, machine)
  try {
    const stored = await store.get(key)
    if (!stored) return
    const heartbeat = heartbeatFormat.parse(stored.value, key)
    const { [stoppedPart]: _before, ...others } = heartbeat.waiting
    const names = componentNames.filter((name) => stopped.includes(name)).join(', ')
    const waiting = names === '' ? others : { ...others, [stoppedPart]: names }
    await store.put(key, heartbeatFormat.write({ ...heartbeat, waiting }), { ifRevision: stored.revision })
  } catch {
    // After a conflict, the agent is alive and reports it.
  }
}
