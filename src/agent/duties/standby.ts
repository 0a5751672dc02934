import { setTimeout as sleep } from 'node:timers/promises'
import { until } from '../../base/until.ts'
import type { AgentContext } from '../context.ts'
import { agentLock } from './agent-lock.ts'

const standbyMs = 15_000
const settleMs = 5_000
const lookEveryMs = 200

/**
 * Returns when this master may start its controller-manager and scheduler. `isReady`: whether its own node is. Masters
 * that start together share the CPUs of one host, although only one controller-manager and one scheduler do any work. So
 * the first master goes ahead, and the others wait until their own node has been ready for a while, for up to 15 s. A
 * master that starts alone is always first. Without the store, no one waits.
 */
export async function waitForTurn(context: AgentContext, isReady: () => boolean): Promise<void> {
  const first = await agentLock(context, 'first-start', standbyMs)
    .acquire()
    .catch(() => undefined)
  if (first?.acquired) setTimeout(() => void first.lock.release().catch(() => {}), standbyMs)
  if (first?.acquired !== false) return
  const deadline = performance.now() + standbyMs
  await until(isReady, { timeoutMs: standbyMs, everyMs: lookEveryMs })
  // Start the pods that every node needs first.
  await sleep(Math.min(settleMs, Math.max(0, deadline - performance.now())))
}
