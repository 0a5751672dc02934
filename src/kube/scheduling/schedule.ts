import { canBlock, leavesNode, maxCompared, type Rival, resourceBounds } from './contention.ts'
import {
  type Filter,
  type FilterName,
  isDeleted,
  isEvicted,
  type Loss,
  nodeFilters,
  type PodFilter,
  podFilters,
} from './filters.ts'
import { hostnameLabel } from './read.ts'
import { cached, type Replica, type Rules } from './replica.ts'
import { headroom } from './resources.ts'
import { freeBeside, type NodeInfo } from './snapshot.ts'

/** `contended`: it depends on where other replacements go. A filter's name: that filter rejects the last nodes. */
export type Placement = 'fits' | 'new-node' | 'contended' | 'preempts' | FilterName

/**
 * @param twins lost pods that the scheduler cannot tell apart
 * @param count how many of them must be replaced
 */
export type Scheduler = (twins: readonly [Replica, ...Replica[]], count: number) => Placement

const passesAll = (filters: readonly Filter[]) => (node: NodeInfo) =>
  filters.every(({ passes }) => passes(node))
const resourceFilter = ({ requests }: Rules): Filter => ({
  name: 'resources',
  passes: ({ free }) => headroom(free, requests) >= 0,
})

function isReplaced(pod: Replica, loss: Loss): boolean {
  if (['Pod', 'Node', 'DaemonSet'].includes(pod.owner.kind)) return false
  return pod.owner.kind === 'StatefulSet' ? isDeleted(pod, loss) : isEvicted(pod, loss) && !pod.isTerminating
}

/**
 * Neither the order of the replacements nor the scheduler's choice among nodes can be predicted. `fits` therefore
 * means that a node is left wherever all other replacements go. Pure.
 * @param isScalable whether an autoscaler would add a node like this one
 */
export function schedulerFor(loss: Loss, isScalable: (node: NodeInfo) => boolean): Scheduler {
  const { snapshot, lost } = loss
  const nodes = snapshot.nodes.filter(({ name, isReady }) => isReady && !lost.has(name))
  const displaced = [...lost]
    .flatMap((name) => snapshot.nodeByName.get(name)?.pods ?? [])
    .filter((pod) => isReplaced(pod, loss))
  const canUse = (pod: Replica) =>
    passesAll([...(mayPreempt(pod, loss) ? [] : [resourceFilter(pod.rules)]), ...nodeFilters(pod, snapshot)])
  const competitors = new Set([...displaced, ...snapshot.pending].filter((pod) => nodes.some(canUse(pod))))
  const boundsFor = resourceBounds([...competitors], nodes, canUse)

  const rivals = new Map<Replica, Rival>()
  const rivalOf = (pod: Replica) =>
    cached(rivals, pod, () => {
      const preempts = mayPreempt(pod, loss)
      // No other replacement can make these filters pass.
      const lasting = preempts
        ? []
        : podFilters(pod, loss).filter(({ name }) => name === 'ports' || name === 'anti-affinity')
      return { pod, preempts, nodes: nodes.filter(canUse(pod)).filter(passesAll(lasting)) }
    })

  function place(
    pod: Replica,
    own: ReadonlySet<Replica>,
    related: PodFilter[],
    twins: readonly Replica[],
  ): Placement {
    const fixed = nodeFilters(pod, snapshot)
    const filters = [...fixed, ...related, resourceFilter(pod.rules)]
    const isFeasible = passesAll(filters)
    const rivalsIn = ({ pods }: PodFilter) => pods.filter((one) => competitors.has(one) && !own.has(one))
    const hasNode = nodes.some(isFeasible)
    const contended = related
      .map((filter) => ({ ...filter, pods: rivalsIn(filter) }))
      .filter(({ pods }) => pods.length > 0)
    if (hasNode && boundsFor(pod, own).some((bound) => leavesNode(bound, nodes, isFeasible, contended)))
      return 'fits'
    if (hasNode && competitors.size <= maxCompared && nodes.length <= maxCompared) {
      const others = [...competitors].filter((one) => !own.has(one)).map(rivalOf)
      if (!canBlock(nodes.filter(isFeasible), pod.rules.requests, others, contended)) return 'fits'
    }
    const isTemplate = (node: NodeInfo) =>
      isScalable(node) && node.isReady && !(loss.kind === 'zone' && lost.has(node.name))
    if (snapshot.nodes.some((node) => isTemplate(node) && isFeasible(newNodeLike(node)))) return 'new-node'
    // Another replacement can satisfy an affinity, or raise the minimum of a spread constraint.
    const mayOpen = related.filter(
      (filter) =>
        ['affinity', 'spread'].includes(filter.name) && rivalsIn(filter).some((one) => !twins.includes(one)),
    )
    if (
      hasNode ||
      (mayOpen.length > 0 &&
        nodes.some(passesAll(filters.filter((one) => !mayOpen.includes(one as PodFilter)))))
    )
      return 'contended'
    if (
      mayPreempt(pod, loss) &&
      nodes.filter(passesAll(fixed)).some((node) => fitsByPreempting(pod, node, related))
    )
      return 'preempts'
    let left = nodes
    for (const { name, passes } of filters) {
      left = left.filter(passes)
      if (left.length === 0) return name
    }
    return 'resources'
  }

  const known = new Map<Rules, Map<number, Placement>>()
  return (twins, count) => {
    const [pod] = twins
    // The last pod that is needed competes only with the twins before it.
    const own = new Set(twins.slice(count - 1).filter((one) => competitors.has(one)))
    const related = podFilters(pod, loss)
    const compute = () => place(pod, own, related, twins)
    return related.length + pod.claims.length > 0
      ? compute()
      : cached(
          cached(known, pod.rules, () => new Map()),
          own.size,
          compute,
        )
  }
}

const mayPreempt = ({ rules }: Replica, { snapshot }: Loss): boolean =>
  rules.preempts && rules.priority > snapshot.lowestPriority

function fitsByPreempting({ rules }: Replica, node: NodeInfo, related: readonly PodFilter[]): boolean {
  const isVictim = (one: Replica) => one.node === node.name && one.rules.priority < rules.priority
  return (
    related.every(({ passes, pods }) => passes(node) || pods.some(isVictim)) &&
    headroom(
      freeBeside(
        node.pods.filter((one) => !isVictim(one)),
        node.allocatable,
      ),
      rules.requests,
    ) >= 0
  )
}

/** Storage drivers label a node with its name, as kubelet does. */
function newNodeLike(node: NodeInfo): NodeInfo {
  const name = '(new)'
  const pods = node.pods.filter(({ owner }) => ['DaemonSet', 'Node'].includes(owner.kind))
  const labels = Object.entries(node.labels).map(([key, value]) => [
    key,
    key === hostnameLabel || value === node.name ? name : value,
  ])
  return { ...node, name, labels: Object.fromEntries(labels), pods, free: freeBeside(pods, node.allocatable) }
}
