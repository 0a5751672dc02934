import type { KubeApi } from '../../kube/api/api.ts'
import { forEach } from '../controller.ts'
import { isOfCondition, isReady, type Node } from '../node/node-watch.ts'
import type { Objects } from '../object-watch.ts'

/** The controller-manager needs a moment to remove them itself. */
const patienceMs = 4_000

const isStale = (node: Node): boolean => isReady(node) && (node.spec?.taints ?? []).some(isOfCondition)

/**
 * The controller-manager tries once to remove these taints from a node that became Ready (`doNodeProcessingPassWorker`).
 * If a webhook fails at that moment, no pod is scheduled there until the Node changes, up to five minutes later.
 */
export function removeStaleTaints(
  now: () => number = () => performance.now(),
): (api: Pick<KubeApi, 'tryGet' | 'patch'>, nodes: Objects<Node>) => Promise<void> {
  let since = new Map<string, number>()
  return async (api, nodes) => {
    since = new Map(
      [...nodes].flatMap(([name, node]) => (isStale(node) ? [[name, since.get(name) ?? now()]] : [])),
    )
    await forEach(since, async ([name, sinceMs]) => {
      if (now() - sinceMs < patienceMs) return
      const path = `/api/v1/nodes/${name}`
      const node = await api.tryGet<Node>(path)
      if (!node || !isStale(node)) return
      await api.patch(path, {
        metadata: { resourceVersion: node.metadata?.resourceVersion },
        spec: { taints: node.spec?.taints?.filter((taint) => !isOfCondition(taint)) },
      })
    })
  }
}
