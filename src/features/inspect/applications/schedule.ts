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
import { combine, headroom, type Resources } from './resources.ts'
import { freeBeside, type NodeInfo } from './snapshot.ts'

/** `contended`: it depends on where other replacements go. A filter's name: that filter rejects the last nodes. */
export type Placement = 'fits' | 'new-node' | 'contended' | 'preempts' | FilterName

/**
 * @param twins lost pods that the scheduler cannot tell apart
 * @param count how many of them must be replaced
 */
export type Scheduler = (twins: readonly [Replica, ...Replica[]], count: number) => Placement

/** Other pods can block a set of nodes only if the nodes' costs add up to no more than the budget. */
interface Bound {
  cost(node: NodeInfo): number
  budget: number
}

/** Above this, checking each competitor against each node takes too long. */
const maxCompared = 50

const passesAll = (filters: readonly Filter[]) => (node: NodeInfo) =>
  filters.every(({ passes }) => passes(node))
const sum = (values: readonly number[]): number => values.reduce((one, other) => one + other, 0)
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

function resourceBounds(
  competitors: readonly Replica[],
  nodes: readonly NodeInfo[],
  canUse: (pod: Replica) => Filter['passes'],
) {
  const demands = competitors.map(({ rules }) => rules.requests)
  const [total, largest, supply] = [
    combine(demands),
    combine(demands, Math.max),
    combine(
      nodes.map(({ free }) => free),
      (all, one) => all + Math.max(0, one),
    ),
  ]
  const shareOf = (requests: Resources) =>
    Math.max(...Object.entries(requests).map(([name, amount]) => amount / (supply[name] || 1)))
  const shares = sum(demands.map(shareOf))
  const byNode = new Map<NodeInfo, Resources>()
  const demandOn = (node: NodeInfo) =>
    competitors.length > maxCompared
      ? total
      : cached(byNode, node, () =>
          combine(competitors.filter((one) => canUse(one)(node)).map(({ rules }) => rules.requests)),
        )
  return ({ rules: { requests } }: Replica, own: ReadonlySet<Replica>): Bound[] => [
    // Filling a node takes at least this many pods.
    {
      cost: ({ free }) => Math.floor(headroom(free, requests, largest)) + 1,
      budget: competitors.length - own.size,
    },
    // It also takes this share of the cluster's free resources.
    { cost: ({ free }) => headroom(free, requests, supply), budget: shares - own.size * shareOf(requests) },
    // A node cannot be filled if it has room for every pod that may use it.
    {
      cost: (node) =>
        Number(
          Object.entries(requests).every(
            ([name, amount]) =>
              (demandOn(node)[name] ?? 0) + (1 - own.size) * amount <= (node.free[name] ?? 0),
          ),
        ),
      budget: 0,
    },
  ]
}

const roundingError = 1e-9

/** Assumes the worst: the pods of each contended filter block its most valuable domains at no cost. */
function leavesNode(
  { cost, budget }: Bound,
  nodes: readonly NodeInfo[],
  isFeasible: Filter['passes'],
  contended: readonly PodFilter[],
): boolean {
  const blocked = contended.flatMap(({ pods, domainOf, slack }) => {
    const domains = [
      ...Map.groupBy(
        nodes.filter((node) => isFeasible(node) && slack(node) < pods.length),
        domainOf,
      ).values(),
    ]
    const podsPerDomain = Math.min(...domains.flat().map(slack)) + 1
    return domains
      .map((some) => sum(some.map(cost)))
      .sort((one, other) => other - one)
      .slice(0, Math.floor(pods.length / podsPerDomain))
  })
  let left = budget + sum(blocked) + roundingError
  return nodes.some((node) => {
    if (isFeasible(node)) left -= cost(node)
    return left < 0
  })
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
