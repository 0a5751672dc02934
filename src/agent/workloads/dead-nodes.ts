import type { KubeApi, KubeObject } from '../../kube/api/api.ts'
import { forEach, nudged } from '../controller.ts'

const attachments = '/apis/storage.k8s.io/v1/volumeattachments'

/** @returns what to call with the nodes whose machines died lately. Each is released until its Node is gone. */
export function releaseDeadNodes(
  api: () => Promise<KubeApi>,
  reportWaiting: (reason: string | undefined) => void,
): (names: readonly string[]) => void {
  let dead: readonly string[] = []
  let released = new Set<string>()
  const due = (): string[] => dead.filter((name) => !released.has(name))
  const nudge = nudged(
    () =>
      forEach(due(), async (name) => {
        const client = await api()
        const remains = await client.tryGet(`/api/v1/nodes/${name}`)
        await forEach([deletePodsOf, detachVolumesOf], (step) => step(client, name))
        // A webhook or a finalizer can keep the Node, and then the scheduler may put pods there again.
        if (remains) throw new Error(`${name} is dead, but its Node is not deleted yet`)
        released.add(name)
      }),
    reportWaiting,
  )
  return (names) => {
    dead = names
    released = new Set(names.filter((name) => released.has(name)))
    if (due().length > 0) nudge()
  }
}

/**
 * Kubernetes cleans up pods of deleted nodes only now and then, and their replacements would wait for up to a minute.
 * The machine is dead, so none of these pods is running.
 */
async function deletePodsOf(client: KubeApi, node: string): Promise<void> {
  const paths: string[] = []
  await client.each(
    `/api/v1/pods?fieldSelector=${encodeURIComponent(`spec.nodeName=${node}`)}`,
    ({ metadata }) => {
      paths.push(`/api/v1/namespaces/${metadata?.namespace}/pods/${metadata?.name}`)
    },
  )
  await forEach(paths, (path) =>
    client.delete(path, { apiVersion: 'v1', kind: 'DeleteOptions', gracePeriodSeconds: 0 }),
  )
}

/** Otherwise Kubernetes waits six minutes before it attaches a dead machine's volumes to another one. */
async function detachVolumesOf(client: KubeApi, node: string): Promise<void> {
  const paths: string[] = []
  await client.each<KubeObject & { spec: { nodeName: string } }>(attachments, ({ metadata, spec }) => {
    if (spec.nodeName === node) paths.push(`${attachments}/${metadata?.name}`)
  })
  await forEach(paths, (path) => client.delete(path))
}
