import { isOnTime, reportIn } from '../../../kube/api/node-report.ts'
import type { Node } from '../../../kube/api/objects.ts'
import { isCordonedByHoldfast } from '../../../kube/drain/cordon.ts'
import { addressOfType, marksOf, nameOf, whyNotReady } from '../../../kube/kubeadm/nodes.ts'
import type { HostFacts } from '../host/facts.ts'
import { sharedFacts, workerConfig } from '../host/worker-config.ts'

/** A cluster with no more workers than this never relies on reports. */
const minSample = 8

/** A host's facts, or why there are none. */
type Answer = HostFacts | Error | string

/**
 * Logs in to a sample of the workers. Another worker gets the facts of a sampled one if its agent reports their
 * checksum. A node can write any report, so no fact comes from one: a false report can only hide that node's faults.
 * @param workers the nodes that may be skipped
 * @returns an answer for each node, and the names of the skipped ones, which are complete once all have resolved
 */
export function askSample<Asked extends Answer>(
  nodes: readonly Node[],
  workers: readonly string[],
  ask: (node: Node) => Promise<Asked>,
): { answers: Promise<Asked | HostFacts>[]; skipped: ReadonlySet<string> } {
  /** By reported checksum. Each rejects unless the host's facts do have that checksum. */
  const samples = new Map<string, Promise<HostFacts>[]>()
  const skipped = new Set<string>()
  let count = 0
  const answers = nodes.map(async (node) => {
    const config = workers.includes(nameOf(node)) ? reportedConfig(node) : undefined
    if (!config) return ask(node)
    const peers = samples.get(config.sha256) ?? []
    if (++count <= minSample || peers.length === 0) {
      const answer = ask(node)
      const confirmed = answer.then((own) => confirm(own, config.sha256))
      confirmed.catch(() => {})
      samples.set(config.sha256, [...peers, confirmed])
      return answer
    }
    const peer = await Promise.any(peers).catch(() => undefined)
    if (!peer) return ask(node)
    skipped.add(nameOf(node))
    return sharedFacts(peer, nameOf(node), config.address)
  })
  return { answers, skipped }
}

function confirm(own: Answer, sha256: string): HostFacts {
  if (typeof own === 'string' || own instanceof Error || workerConfig(own)?.sha256 !== sha256)
    throw new Error('the host does not match its report')
  return own
}

/** Undefined if the report is missing or overdue, or if the Node gives a reason to log in. */
export function reportedConfig(node: Node): ReturnType<typeof workerConfig> {
  const report = reportIn(node.metadata?.annotations ?? {})
  if (!report || !isOnTime(report, Date.now())) return undefined
  if (whyNotReady(node) !== undefined || isCordonedByHoldfast(node) || marksOf(node, true).isMarked)
    return undefined
  return report.config?.address === addressOfType(node, 'InternalIP') ? report.config : undefined
}
