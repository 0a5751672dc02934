import { messageOf } from '../../../base/errors.ts'
import { untilClear } from '../../../base/until.ts'
import { evictDnsPod, isServing, podToEvict } from '../../../kube/kubeadm/dns-pods.ts'
import { readDnsPods, restartDns } from '../plan/dns.ts'
import type { StepContext } from './step-context.ts'

/**
 * Evicts one CoreDNS pod, and only while all are ready. The scheduler prefers another node for its replacement, so the
 * Deployment stays unchanged. A failure is only a warning, because the agents must still start.
 */
export async function spreadDns(
  context: Pick<StepContext, 'api' | 'progress' | 'warn'>,
  [node]: readonly string[],
  wait = { timeoutMs: 90_000, everyMs: 500 },
): Promise<void> {
  /** How many pods there were at the eviction; 0 until then. */
  let replicas = 0
  let outcome: string | undefined
  async function obstacle(): Promise<string | undefined> {
    const api = await context.api()
    const pods = await readDnsPods(api)
    if (new Set(pods.filter(isServing).map(({ spec }) => spec?.nodeName)).size > 1) return undefined
    const name = podToEvict(pods)
    if (name === undefined || pods.length < replicas) return 'a CoreDNS pod is not ready'
    if (replicas > 0) {
      outcome = 'its new pod was scheduled on the same node'
      return undefined
    }
    await evictDnsPod(api, name)
    replicas = pods.length
    return `evicted ${name}`
  }
  const reason =
    (await untilClear(() => obstacle().catch(messageOf), { ...wait, progress: context.progress })) ?? outcome
  if (reason)
    context.warn(
      `DNS still depends on ${node}: ${reason}. Check the CoreDNS pods, their affinity and their disruption budget, then run ${restartDns}.`,
    )
}
