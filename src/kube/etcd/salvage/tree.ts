/**
 * Decides which revisions etcd had compacted. A free page can hold the last put of a key whose delete is gone, so the
 * highest revision alone would revive it. Pure.
 */

/** A page of the `key` bucket. */
export interface Node {
  /** Ascending, if it is sound. */
  revisions: readonly number[]
  /** Undefined for a leaf. */
  children: readonly number[] | undefined
  isSound: boolean
}

/** The `key` bucket after one commit. */
export interface Root {
  page: number
  appliedIndex: number
  /** No later revision has been removed. */
  compacted: number
}

/** From the first revision up to the second, which is excluded. */
export type Range = readonly [from: number, to: number]

export interface Tree {
  appliedIndex: number
  /** The leaves that are where their parents expect them. */
  leaves: Set<number>
  /** Its lowest revision. */
  first: number
  /** Where its pages are missing. */
  holes: Range[]
  /** Those of these revisions that were certainly removed. */
  compactedAmong(revisions: readonly number[]): Set<number>
}

const maxDepth = 16
const maxRoots = 8

/** Follows a root as far as its pages agree with each other. `edges` follow the last leaf of each branch. */
function follow(nodes: ReadonlyMap<number, Node>, { page, appliedIndex }: Omit<Root, 'compacted'>) {
  const [leaves, visited] = [new Set<number>(), new Set<number>()]
  const [holes, edges]: [Range[], Range[]] = [[], []]

  function walk(id: number, from: number, to: number, depth: number, isLastChild: boolean): void {
    const { revisions = [], children, isSound } = nodes.get(id) ?? {}
    const last = revisions.at(-1) ?? 0
    if (!isSound || revisions[0] !== from || last > to || depth > maxDepth || visited.has(id))
      return void holes.push([from, to])
    visited.add(id)
    for (const [at, child] of (children ?? []).entries())
      walk(child, revisions[at] ?? 0, revisions[at + 1] ?? to, depth + 1, at === revisions.length - 1)
    if (children) return
    leaves.add(id)
    if (isLastChild && Number.isFinite(to)) edges.push([last + 1, to])
  }

  const first = nodes.get(page)?.revisions[0] ?? 0
  walk(page, first, Number.POSITIVE_INFINITY, 0, true)
  return { appliedIndex, leaves, first, holes, edges }
}

/** Uses the newest root, unless an old page makes that a small tree which only looks valid. */
export function walkTree(nodes: ReadonlyMap<number, Node>, roots: readonly Root[]): Tree {
  const trees = roots
    .filter(({ page }) => nodes.get(page)?.isSound)
    .sort((one, other) => other.appliedIndex - one.appliedIndex || other.compacted - one.compacted)
    .slice(0, maxRoots)
    .map((root) => follow(nodes, root))
  const mostLeaves = Math.max(0, ...trees.map(({ leaves }) => leaves.size))
  const { edges, ...tree } =
    trees.find(({ leaves }) => 2 * leaves.size >= mostLeaves) ?? follow(nodes, { page: 0, appliedIndex: 0 })
  const compacted = roots.reduce((most, one) => Math.max(most, one.compacted), 0)

  function compactedAmong(revisions: readonly number[]): Set<number> {
    const [sorted, found] = [Float64Array.from(revisions).sort(), new Set<number>()]
    function addRange([from, to]: Range): void {
      for (let at = lowerBound(sorted, from); (sorted[at] ?? to) < to; at++) found.add(sorted[at] ?? 0)
    }
    const addGap = ([from, to]: Range): void => addRange([from, Math.min(to, compacted + 1)])
    // An old version of a branch can lack its later children, so only a flawless tree proves what follows a last one.
    if (tree.holes.length === 0) edges.forEach(addGap)
    // Revisions are only appended or removed, so even an old page proves that those between its own are gone.
    for (const { revisions: own, children, isSound } of nodes.values())
      for (const [at, revision] of isSound ? own.entries() : []) {
        const [next = 0, child] = [own[at + 1], nodes.get(children?.[at] ?? 0)]
        if (!children) addRange([revision + 1, next])
        else if (child?.isSound && !child.children && child.revisions[0] === revision)
          addGap([(child.revisions.at(-1) ?? next) + 1, next])
      }
    return found
  }

  return { ...tree, compactedAmong }
}

/** The position of the first value that is not less. */
function lowerBound(sorted: Float64Array, value: number): number {
  let [low, high] = [0, sorted.length]
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((sorted[middle] ?? 0) < value) low = middle + 1
    else high = middle
  }
  return low
}
