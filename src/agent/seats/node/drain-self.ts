import { hasCode } from '../../../base/errors.ts'
import { isKubeReason, type KubeApi } from '../../../kube/api/api.ts'
import type { DrainApi } from '../../../kube/drain/pods.ts'
import type { AgentContext } from '../../context.ts'
import type { Ending } from '../../instance-provider.ts'

/** Shorter than the time that an operator's command waits for a machine to terminate. */
const drainTimeoutMs = 8 * 60_000
const postponeEveryMs = 30_000

/**
 * Drains this worker before the cloud terminates it. Termination is postponed only while the API responds, so that a
 * cluster can be deleted. Pods that a PodDisruptionBudget still protects at the timeout go down with the machine.
 * @action boot-machine
 */
export async function drainSelf(
  { identity, reportWaiting }: Pick<AgentContext, 'identity' | 'reportWaiting'>,
  api: KubeApi,
  ending: Ending,
): Promise<void> {
  const { drainNode } = await import('../../../kube/drain/drain.ts')
  const path = `/api/v1/nodes/${identity.machineId}`
  const postponing = setInterval(
    () =>
      void api
        .get(path)
        .then(ending.postpone)
        .catch(() => {}),
    postponeEveryMs,
  )
  try {
    // Cordon without Holdfast's marker, so that `update cluster` does not uncordon. Evict even if a webhook rejects it.
    await api.patch(path, { spec: { unschedulable: true } }).catch(() => {})
    const progress = (detail: string): void => reportWaiting('leaving', detail)
    await drainNode(asKubelet(api), identity.machineId, {
      timeoutMs: drainTimeoutMs,
      isBroken: true,
      progress,
    })
  } catch (error) {
    if (!hasCode(error, 'drain-not-finished')) throw error
    reportWaiting('leaving', error.message)
  } finally {
    clearInterval(postponing)
  }
}

/**
 * A kubelet may evict its own pods, but cannot read webhooks, PDBs, or pods that have left its node. The apiserver
 * still enforces the PDBs.
 */
function asKubelet(api: KubeApi): DrainApi {
  const unlessForbidden = <T>(answer: Promise<T>, otherwise: T): Promise<T> =>
    answer.catch((error: unknown) => {
      if (isKubeReason(error, 'Forbidden')) return otherwise
      throw error
    })
  return {
    patch: api.patch,
    create: api.create,
    tryGet: (...asked) => unlessForbidden(api.tryGet(...asked), undefined),
    list: (...asked) => unlessForbidden(api.list(...asked), { items: [], resourceVersion: '' }),
  }
}
