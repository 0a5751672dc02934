import { nodeLeasesPath } from '../../../base/constants.ts'
import { messageOf } from '../../../base/errors.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import type { Node } from '../../../kube/api/objects.ts'
import type { AgentContext } from '../../context.ts'
import { forEach } from '../../controller.ts'
import { recordEvent } from '../../events/record.ts'
import { deadNodes } from '../../node/node-watch.ts'
import { hasEnded } from '../../proven-machines.ts'
import type { Observation } from './duty.ts'

/** After this time, Kubernetes itself has released what a deleted node held. */
const rememberMs = 10 * 60_000

/**
 * Deletes the nodes of terminated machines, and has the workloads process release their pods and volumes. A failure
 * blocks no other node or step: the pods of a node that a webhook protects still start elsewhere.
 * @param beforeDelete reads what it needs from a Node. If it fails, the Node stays until the next round.
 * @returns the work of one round. It throws an Error with every reason.
 * @action remove-dead-nodes
 */
export function removeDeadNodes(
  { provider, workloads }: Pick<AgentContext, 'provider' | 'workloads'>,
  beforeDelete?: (client: KubeApi, name: string, observation: Observation) => Promise<void>,
): (client: KubeApi, observation: Observation) => Promise<void> {
  const diedMs = new Map<string, number>()

  async function handOver(name: string): Promise<void> {
    const nowMs = performance.now()
    diedMs.set(name, nowMs)
    for (const [other, atMs] of diedMs) if (nowMs - atMs > rememberMs) diedMs.delete(other)
    workloads.assign({ deadNodes: [...diedMs.keys()] })
  }

  return (client, { nodes = new Map(), machines }) =>
    forEach(deadNodes(nodes, machines), async (name) => {
      if (!(await hasEnded(provider, name))) return
      const steps = [
        () => clearVolumesInUse(client, name),
        async () => {
          await beforeDelete?.(client, name, { nodes, machines })
          await client.delete(`/api/v1/nodes/${name}`)
        },
        () => handOver(name),
        () => client.delete(`${nodeLeasesPath}/${name}`),
      ]
      await forEach(steps, (step) => step()).catch((error: unknown) => {
        throw new Error(`${name}: ${messageOf(error)}`)
      })
      recordEvent('DeadNodeDeleted', `deleted node ${name}: its machine is gone`, name)
    })
}

/** The controller-manager waits six minutes before it detaches a volume that the node reported as in use. */
async function clearVolumesInUse(client: KubeApi, node: string): Promise<void> {
  const path = `/api/v1/nodes/${node}`
  const found = await client.tryGet<Node>(path)
  if (!found?.status?.volumesInUse?.length) return
  await client.patch(`${path}/status`, { status: { volumesInUse: null } })
}
