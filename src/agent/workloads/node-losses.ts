import { messageOf } from '../../base/errors.ts'
import { dataLoss, type Loss } from '../../core/plan/data-loss.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { readNodeData } from '../../kube/api/node-data.ts'
import type { Report } from './protocol.ts'

const readEveryMs = 30_000
/** An older answer is not reported, however long the next one takes. */
const validMs = 120_000
/** The agent keeps them in its memory. One is enough to prevent a replacement. */
const mostLosses = 3
const longestName = 200

/** Finds out what would be lost with broken nodes. `ask` is called with each order, so every few seconds. */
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
        .slice(0, mostLosses)
        .map(({ kind, name = '' }) => ({ kind, name: name.slice(0, longestName) }))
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
