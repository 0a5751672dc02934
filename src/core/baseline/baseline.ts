/** What worked before a change began. docs/reference/comparison.md has the rules. */

export const nodeTests = ['pods', 'dns', 'service', 'network'] as const
export type NodeTest = (typeof nodeTests)[number]

export interface RecordedWorkload {
  /** Changes when the workload is recreated or gets a new pod template. */
  revision: string
  desired: number
  ready: number
  /** How many of its pods had crashed shortly before. */
  crashing?: number | undefined
  /** Of an operator's resource. Its pods are counted, and it is read if some are missing. */
  apiVersion?: string | undefined
  /** The change has stopped for it. A new revision then is an attempt to fix it, and has to succeed. */
  hasRegressed?: boolean | undefined
  /** Holdfast installs it, so a new revision is part of the change. */
  isOwn?: boolean | undefined
}

export interface Baseline {
  /** RFC 3339. */
  recordedAt: string
  /** By `NAMESPACE/KIND/NAME`. */
  workloads: Record<string, RecordedWorkload>
  /** Every node, and whether it was Ready. */
  nodes: Record<string, boolean>
  /** The tests that passed on each node of a sample. */
  passed: Record<string, NodeTest[]>
  /** The nodes that steps have restarted, removed or added since. */
  changed: string[]
  /** Those that have not passed a comparison since. They may be cordoned until they do. */
  suspects: string[]
  /** The steps that have not begun; see `stepId`. */
  pending: string[]
  lastStep?: LastStep | undefined
}

export type LastStep = Pick<Effect, 'action' | 'title' | 'takes'>

/** What a batch of steps does to a running cluster. */
export interface Effect {
  /** Of its first step. */
  action: string
  title: string
  /** The nodes that it drains, restarts or removes. */
  takes: string[]
  /** The nodes that it changes and keeps, which have to be tested. */
  changes: string[]
  /** It leaves the running nodes and their network alone. */
  onlyAddsMachines: boolean
  /** The steps; see `stepId`. */
  steps: string[]
}

/**
 * The baseline for a run that finds an unfinished change. It may only rise, or else the damage of the earlier run would
 * count as normal. Pure.
 */
export function resumedBaseline(stored: Baseline, now: Pick<Baseline, 'workloads'>): Baseline {
  // An operator's resource may have lost all its pods.
  const owners = Object.entries(stored.workloads).filter(([, { apiVersion }]) => apiVersion)
  const workloads = Object.entries(now.workloads).map(([key, present]): [string, RecordedWorkload] => {
    const former = stored.workloads[key]
    const higher = former && former.ready >= present.ready ? former : present
    // A drain may have replaced the pods that had crashed.
    const crashing = higher.crashing ?? former?.crashing
    return [key, { ...higher, crashing, isOwn: former?.isOwn || present.isOwn }]
  })
  return { ...stored, workloads: Object.fromEntries([...owners, ...workloads]) }
}

/** A node outside the sample, such as a new one, has to pass the tests that passed on any node. Pure. */
export const testsDueOn = ({ passed }: Pick<Baseline, 'passed'>, node: string): NodeTest[] =>
  nodeTests.filter((test) =>
    Object.entries(passed).some(
      ([name, own]) => own.includes(test) && (name === node || !Object.hasOwn(passed, node)),
    ),
  )

export const isNew = ({ nodes }: Pick<Baseline, 'nodes'>, node: string): boolean =>
  !Object.hasOwn(nodes, node)

/** Whether a node has changed or joined since the last comparison that passed. Pure. */
export const isSuspect = (baseline: Baseline, node: string): boolean =>
  baseline.suspects.includes(node) || isNew(baseline, node)

const union = (...lists: (readonly string[])[]): string[] => [...new Set(lists.flat())]

/** Pure. */
export function afterBeginning(baseline: Baseline, { action, title, takes, changes }: Effect): Baseline {
  const isKept = (node: string): boolean => changes.includes(node) || !takes.includes(node)
  return {
    ...baseline,
    changed: union(baseline.changed, takes),
    suspects: union(baseline.suspects, takes).filter(isKept),
    lastStep: { action, title, takes },
  }
}

/**
 * The running steps have stopped before they changed these nodes, so the step before them is the last. Pure.
 * @param former the baseline before they began
 */
export function afterSparing(
  baseline: Baseline,
  former: Baseline,
  { steps }: Effect,
  spared: readonly string[],
): Baseline {
  const restored = (list: 'changed' | 'suspects'): string[] =>
    baseline[list].filter((node) => !spared.includes(node) || former[list].includes(node))
  return {
    ...baseline,
    changed: restored('changed'),
    suspects: restored('suspects'),
    pending: union(steps, baseline.pending),
    lastStep: former.lastStep,
  }
}

/** @param proven the nodes that have passed their tests. Pure. */
export function afterPassing(baseline: Baseline, proven: readonly string[]): Baseline {
  const joined = proven.filter((node) => isNew(baseline, node))
  return {
    ...baseline,
    nodes: { ...baseline.nodes, ...Object.fromEntries(joined.map((node) => [node, true])) },
    changed: union(baseline.changed, joined),
    suspects: [],
  }
}
