import { type Heartbeat, heartbeatFormat } from '../../state/store/heartbeats.ts'
import { keys } from '../../state/store/keys.ts'
import type { AgentContext } from '../context.ts'
import { tick } from '../tick.ts'

const everyMs = 20_000
const pollIntervalMs = 1_000

/** If the store is unavailable, heartbeats are skipped. That does no harm. */
export async function runHeartbeat(
  context: Pick<AgentContext, 'identity' | 'provider'>,
  waiting: () => Record<string, string>,
  seat: () => string | undefined,
): Promise<never> {
  const beat = heartbeats(context, waiting, seat)
  for (;;) {
    await beat().catch(() => tick(pollIntervalMs * 4))
    await tick(pollIntervalMs)
  }
}

/** Each call writes a heartbeat if its content changed or the last one is old. */
export function heartbeats(
  { identity, provider }: Pick<AgentContext, 'identity' | 'provider'>,
  waiting: () => Record<string, string>,
  seat: () => string | undefined,
  now: () => number = () => performance.now(),
): () => Promise<void> {
  const { cluster, machineId: machine } = identity
  let last: { reasons: string; atMs: number } | undefined
  return async () => {
    const reasons = JSON.stringify(waiting())
    if (reasons === last?.reasons && now() - last.atMs <= (provider.restMs ?? everyMs)) return
    const own = seat()
    const beat: Heartbeat = {
      machine,
      at: new Date().toISOString(),
      ...(own ? { seat: own } : {}),
      waiting: waiting(),
    }
    await provider.store().put(keys.machine(cluster, machine), heartbeatFormat.write(beat))
    last = { reasons, atMs: now() }
  }
}
