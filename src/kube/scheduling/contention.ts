import type { Filter, PodFilter } from './filters.ts'
import { cached, type Replica } from './replica.ts'
import { combine, headroom, type Resources } from './resources.ts'
import type { NodeInfo } from './snapshot.ts'

/* Whether other replacements can take every node that a pod fits on: quick bounds, and a search for small clusters. */

/** Other pods can block a set of nodes only if the nodes' costs add up to no more than the budget. */
interface Bound {
  cost(node: NodeInfo): number
  budget: number
}

/** Above this, checking each competitor against each node takes too long. */
export const maxCompared = 50

const sum = (values: readonly number[]): number => values.reduce((one, other) => one + other, 0)

export function resourceBounds(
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
export function leavesNode(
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

export interface Rival {
  pod: Replica
  /** Where it may be scheduled. */
  nodes: NodeInfo[]
  preempts: boolean
}

const maxSteps = 2000

/** Searches for a placement of the rivals that blocks all feasible nodes. Also true if the search takes too long. */
export function canBlock(
  feasible: readonly NodeInfo[],
  requests: Resources,
  rivals: readonly Rival[],
  contended: readonly PodFilter[],
): boolean {
  const placed = new Map<Replica, NodeInfo>()
  const hasRoom = (node: NodeInfo, wanted: Resources) =>
    Object.entries(wanted).every(([name, amount]) => {
      let left = node.free[name] ?? 0
      for (const [{ rules }, at] of placed) if (at === node) left -= rules.requests[name] ?? 0
      return amount <= left
    })
  const sharesDomain = ({ domainOf }: PodFilter, one: NodeInfo | undefined, other: NodeInfo) =>
    one && domainOf(one) === domainOf(other)
  const isOpen = (node: NodeInfo) =>
    hasRoom(node, requests) &&
    contended.every(
      (filter) =>
        filter.pods.filter((pod) => sharesDomain(filter, placed.get(pod), node)).length <= filter.slack(node),
    )
  let steps = 0

  /** Blocks one node after another, using the rivals from `first` on for the current one. */
  function search(index: number, first: number): boolean {
    const target = feasible[index]
    if (!target || ++steps > maxSteps) return true
    if (!isOpen(target)) return search(index + 1, 0)
    return rivals.some(
      ({ pod, nodes, preempts }, position) =>
        position >= first &&
        !placed.has(pod) &&
        nodes.some((node) => {
          const matters =
            node === target ||
            contended.some((filter) => filter.pods.includes(pod) && sharesDomain(filter, node, target))
          if (!matters || !(preempts || hasRoom(node, pod.rules.requests))) return false
          placed.set(pod, node)
          const blocks = search(index, position + 1)
          placed.delete(pod)
          return blocks
        }),
    )
  }
  return search(0, 0)
}
