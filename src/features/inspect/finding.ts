import { andList } from '../../spec/nearest.ts'

export interface Finding {
  /** Stable; docs/reference/inspect.md lists them. */
  check: string
  /**
   * `failure`: a single point of failure, or already failing. `degraded`: a loss stops an add-on, but not the cluster.
   * `warning`: will cause trouble later.
   */
  severity: 'failure' | 'degraded' | 'warning' | 'unknown' | 'note'
  title: string
  evidence: string[]
  remedy: string
  /** The nodes and zones whose loss breaks it, or may break it if it is unknown. */
  nodes: string[]
  zones: string[]
  /** It fails now, without any loss. */
  down?: boolean
  /** The `check` of the finding that covers this one. The text and HTML reports show only that one. */
  partOf?: string
}

export type Text = Pick<Finding, 'check' | 'title' | 'evidence' | 'remedy' | 'partOf'>

/** Whether the node is down in the simulated failure. */
export type IsLost = (node: string) => boolean

/** Something that the cluster needs. Its text is shown only if some loss breaks it. */
export interface Requirement extends Text {
  holds(isLost: IsLost): boolean
  /** The cluster is only degraded without it. */
  isAddOn?: boolean
}

/** A dependency that cannot be verified through the API. */
export interface UnverifiedDependency extends Text {
  /** The nodes on which it may depend. */
  suspects: readonly string[]
  /** It may also depend on a machine outside the cluster, in any zone. */
  isAnywhere?: boolean
  /** What to pass to `--assume-ha` after checking it. */
  name?: string
}

export type Dependency = Requirement | UnverifiedDependency

/** A finding that does not depend on any loss. */
export const finding = (severity: Finding['severity'], text: Text): Finding => ({
  severity,
  ...text,
  nodes: [],
  zones: [],
})

export const anyRemains =
  (nodes: readonly string[]) =>
  (isLost: IsLost): boolean =>
    nodes.some((node) => !isLost(node))

const maxNamed = 4

/** `a, b and c`, or `a, b, c and 11 more`. */
export function someOf(names: readonly string[], list = andList): string {
  const all = [...new Set(names)]
  return list(
    all.length <= maxNamed ? all : [...all.slice(0, maxNamed - 1), `${all.length - maxNamed + 1} more`],
  )
}

/** `runs only on a and b`. */
export const runsOn = (nodes: readonly string[]): string =>
  nodes.length === 0 ? 'has no ready pod' : `runs only on ${someOf(nodes)}`
