import { messageOf } from '../../../base/errors.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import type { Node } from '../../../kube/api/objects.ts'
import { nodePath } from '../../../kube/kubeadm/nodes.ts'
import { declaredAnnotation, declaredKeys } from '../../../kube/succession/user-settings.ts'
import type { AgentContext } from '../../context.ts'
import type { Objects } from '../../object-watch.ts'
import { print } from '../../program.ts'
import { tick } from '../../tick.ts'

const pollIntervalMs = 2_000
const retryMs = 30_000

/**
 * Notes on this machine's Node which labels and taints came from its group. Once the machine is gone, nothing else
 * knows that. The node works without it, so a failure is only logged.
 * @action keep-objects
 */
export async function markDeclared(
  { identity: { machineId, settings } }: Pick<AgentContext, 'identity'>,
  api: () => Promise<KubeApi>,
  nodes: () => Objects<Node> | undefined,
): Promise<void> {
  const keys = declaredKeys(settings).join()
  if (keys === '') return
  for (let marked: string | undefined; ; await tick(pollIntervalMs)) {
    const uid = nodes()?.get(machineId)?.metadata?.uid
    if (uid === undefined || uid === marked) continue
    try {
      await (await api()).patch(nodePath(machineId), {
        metadata: { annotations: { [declaredAnnotation]: keys } },
      })
      marked = uid
    } catch (error) {
      print(`cannot publish ${declaredAnnotation}: ${messageOf(error)}`)
      await tick(retryMs)
    }
  }
}
