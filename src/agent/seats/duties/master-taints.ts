import type { Machine } from '../../../core/inventory.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import { controlPlaneTaint, shouldTaintMasters } from '../../../kube/api/master-taint.ts'
import { isReady, type Node } from '../../../kube/api/objects.ts'
import type { AgentContext } from '../../context.ts'
import { forEach } from '../../controller.ts'
import { declaredWorkers } from '../../facts.ts'
import { isConditionTaint } from '../../node/node-watch.ts'
import type { Objects } from '../../object-watch.ts'

/**
 * Adds or removes the masters' taint after the number of declared workers changed. The spec is only read while
 * masters are tainted and all workers are gone or cordoned, so a settled cluster costs nothing.
 * @action keep-objects
 */
export async function keepMasterTaints(
  context: AgentContext,
  api: Pick<KubeApi, 'get' | 'patch'>,
  nodes: ReadonlyMap<string, Node>,
  machines: readonly Pick<Machine, 'id' | 'role'>[],
): Promise<void> {
  // While the last worker is drained, its pods need the masters.
  const workers = machines.filter(({ id, role }) => role === 'node' && !nodes.get(id)?.spec?.unschedulable)
  const ready = workers.filter(({ id }) => isReady(nodes.get(id))).length
  const masters = machines.flatMap(({ id, role }) => (role === 'master' ? (nodes.get(id) ?? []) : []))
  if (masters.every((node) => isTainted(node) === ready > 0)) return
  const declared = workers.length || (await declaredWorkers(context))
  const wanted = shouldTaintMasters({ declared, ready })
  if (wanted === undefined) return
  const wrong = masters.filter((node) => isTainted(node) !== wanted)
  await forEach(wrong, (node) => setTaint(api, node.metadata?.name ?? '', wanted))
}

const isTainted = (node: Node): boolean =>
  node.spec?.taints?.some(({ key }) => key === controlPlaneTaint.key) ?? false

/** Taints are a single list that others change too. Replace it only if it has not changed since it was read. */
async function setTaint(api: Pick<KubeApi, 'get' | 'patch'>, name: string, wanted: boolean): Promise<void> {
  const path = `/api/v1/nodes/${name}`
  const { metadata, spec } = await api.get<Node>(path)
  const others = (spec?.taints ?? []).filter(({ key }) => key !== controlPlaneTaint.key)
  await api.patch(path, {
    metadata: { resourceVersion: metadata?.resourceVersion },
    spec: { taints: wanted ? [...others, controlPlaneTaint] : others },
  })
}

/** Time for the controller-manager to remove the taints itself. */
const graceMs = 4_000

const isStale = (node: Node): boolean => isReady(node) && (node.spec?.taints ?? []).some(isConditionTaint)

/**
 * The controller-manager tries once to remove these taints when a node becomes Ready (`doNodeProcessingPassWorker`).
 * If a webhook fails at that moment, no pod is scheduled there until the Node changes, up to five minutes later.
 * @action keep-objects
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
      if (now() - sinceMs < graceMs) return
      const path = `/api/v1/nodes/${name}`
      const node = await api.tryGet<Node>(path)
      if (!node || !isStale(node)) return
      await api.patch(path, {
        metadata: { resourceVersion: node.metadata?.resourceVersion },
        spec: { taints: node.spec?.taints?.filter((taint) => !isConditionTaint(taint)) },
      })
    })
  }
}
