import { messageOf } from '../../base/errors.ts'
import { dataLoss, type Loss, preventsRepair } from '../../core/plan/data-loss.ts'
import type { KubeApi, KubeObject } from '../../kube/api/api.ts'
import { readNodeData } from '../../kube/api/node-data.ts'
import { forEach, nudged } from '../controller.ts'
import type { Report } from './protocol.ts'

const attachments = '/apis/storage.k8s.io/v1/volumeattachments'

/**
 * @returns a function to call with the nodes of recently terminated machines. It retries until each Node is gone.
 * @action remove-dead-nodes
 */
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
        if (remains) throw new Error(`${name} is terminated, but its Node has not been deleted yet`)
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
 * Kubernetes cleans up pods of deleted nodes only periodically, and their replacements would wait for up to a minute.
 * The machine is terminated, so none of these pods is running.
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

/** Otherwise Kubernetes waits six minutes before it attaches a terminated machine's volumes to another one. */
async function detachVolumesOf(client: KubeApi, node: string): Promise<void> {
  const paths: string[] = []
  await client.each<KubeObject & { spec: { nodeName: string } }>(attachments, ({ metadata, spec }) => {
    if (spec.nodeName === node) paths.push(`${attachments}/${metadata?.name}`)
  })
  await forEach(paths, (path) => client.delete(path))
}

const readEveryMs = 30_000
/** An older result is not reported, however long the next one takes. */
const validMs = 120_000
/** The agent keeps them in its memory. One is enough to prevent a replacement. */
const maxLosses = 3
const maxNameLength = 200

/** Determines what data would be lost by replacing unhealthy nodes. `ask` is called every few seconds. */
export function nodeLosses(
  api: () => Promise<Pick<KubeApi, 'each'>>,
  now = (): number => performance.now(),
): { ask(nodes: readonly string[]): void; answers(): NonNullable<Report['losses']> } {
  let last = { atMs: 0, losses: new Map<string, Loss[]>() }
  let isReading = false

  async function read(nodes: readonly string[]): Promise<void> {
    isReading = true
    const atMs = now()
    const data = await api().then(
      (client) => readNodeData(client, nodes),
      (error: unknown) => ({ unknown: messageOf(error) }),
    )
    const lossesOf = (id: string): Loss[] =>
      dataLoss({ machine: { id }, group: undefined, data })
        .filter(preventsRepair)
        .slice(0, maxLosses)
        .map(({ kind, name = '' }) => ({ kind, name: name.slice(0, maxNameLength) }))
    last = { atMs, losses: new Map(nodes.map((id) => [id, lossesOf(id)])) }
    isReading = false
  }

  return {
    ask(nodes) {
      const isDue = now() - last.atMs >= readEveryMs || nodes.some((id) => !last.losses.has(id))
      if (nodes.length > 0 && isDue && !isReading) void read(nodes)
    },
    answers: () => (now() - last.atMs < validMs ? Object.fromEntries(last.losses) : {}),
  }
}
