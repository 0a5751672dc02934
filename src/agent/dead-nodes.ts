import type { Surroundings } from '../clouds/surroundings.ts'
import { messageOf } from '../common/errors.ts'
import type { KubeApi, KubeObject } from '../controlplane/api.ts'
import { forEach } from './controller.ts'
import type { Look } from './duty.ts'
import { deadNodes } from './node-watch.ts'
import { hasEnded } from './proven-machines.ts'

/**
 * Deletes the nodes of dead machines with what they held. A node or a step that fails holds up no other: the pods of a
 * node that a webhook protects still start elsewhere.
 * @throws Error with every reason
 */
export async function removeDeadNodes(
  surroundings: Surroundings,
  client: KubeApi,
  { nodes = new Map(), machines }: Look,
): Promise<void> {
  await forEach(deadNodes(nodes, machines), async (name) => {
    if (!(await hasEnded(surroundings, name))) return
    const steps = [
      () => releaseVolumes(client, name),
      () => client.delete(`/api/v1/nodes/${name}`),
      () => deletePodsOf(client, name),
      () => client.delete(`/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/${name}`),
    ]
    await forEach(steps, (step) => step()).catch((error: unknown) => {
      throw new Error(`${name}: ${messageOf(error)}`)
    })
  })
}

/**
 * Otherwise Kubernetes waits six minutes before it attaches a dead machine's volumes to another one. The
 * controller-manager reads from the node which of them are in use. One that starts after the node is gone knows only the
 * attachments.
 */
async function releaseVolumes(client: KubeApi, node: string): Promise<void> {
  const attachments = '/apis/storage.k8s.io/v1/volumeattachments'
  const { items } = await client.list<KubeObject & { spec: { nodeName: string } }>(attachments)
  await forEach(items, async ({ metadata, spec }) => {
    if (spec.nodeName === node) await client.delete(`${attachments}/${metadata?.name}`)
  })
  const path = `/api/v1/nodes/${node}`
  const found = await client.tryGet<KubeObject & { status?: { volumesInUse?: string[] } }>(path)
  if (!found?.status?.volumesInUse?.length) return
  await client.patch(`${path}/status`, { status: { volumesInUse: null } })
}

/**
 * Kubernetes cleans up pods of deleted nodes only now and then, and their replacements would wait for up to a minute.
 * The machine is dead, so none of these pods is running.
 */
async function deletePodsOf(client: KubeApi, node: string): Promise<void> {
  const selector = encodeURIComponent(`spec.nodeName=${node}`)
  const { items } = await client.list(`/api/v1/pods?fieldSelector=${selector}`)
  await forEach(items, async ({ metadata }) => {
    const path = `/api/v1/namespaces/${metadata?.namespace}/pods/${metadata?.name}`
    await client.delete(path, { apiVersion: 'v1', kind: 'DeleteOptions', gracePeriodSeconds: 0 })
  })
}
