/** What Rook's report says about Ceph's data, and whether a node may be taken down. Pure. */

export interface CephCluster {
  /** `NAMESPACE/CephCluster/NAME`. */
  id: string
  /** Its daemons run outside this cluster. */
  isExternal: boolean
  /** Rook's disruption budgets let only one failure domain be drained at a time. */
  managesBudgets: boolean
  /** Why Rook has not set it up, or cannot reconcile it. An ordinary reconciliation is no problem. */
  setupProblem: string | undefined
  /** How often Rook asks Ceph for its health. Undefined if that is disabled. */
  reportEveryMs: number | undefined
  report: CephReport | undefined
  /** The pods of its monitors and OSDs. `node` is undefined while one is pending. */
  daemons: readonly { kind: 'mon' | 'osd'; node: string | undefined }[]
}

export interface CephReport {
  /** By the clock of Rook's operator. */
  atMs: number
  /** `HEALTH_OK`, `HEALTH_WARN` or `HEALTH_ERR`. */
  health: string
  /** Each health check's message, by its code. */
  checks: Readonly<Record<string, string>>
  /** The codes of those that are more than warnings. */
  errors: readonly string[]
}

interface CephState {
  /** `degraded` serves all data with less redundancy. `failing` has an error, or data that is unavailable. */
  is: 'sound' | 'degraded' | 'failing' | 'unknown'
  reason: string
}

/**
 * Ceph's health checks, most of which are only warnings. An OSD stops counting as down once it is marked out.
 * @see https://docs.ceph.com/en/latest/rados/operations/health-checks/
 */
const statesByCode: readonly [CephState['is'], RegExp][] = [
  // Rook adds `error` if Ceph does not respond. Without a manager, Ceph's figures for placement groups are stale.
  ['unknown', /^(error|MGR_DOWN)$/],
  ['failing', /^(PG_AVAILABILITY|PG_DAMAGED|OBJECT_UNFOUND)$/],
  ['degraded', /^(PG_DEGRADED|PG_RECOVERY_FULL|MON_DOWN|OSD_(\w+_)?DOWN)$/],
]

export function stateOf({ report, reportEveryMs }: CephCluster): CephState {
  if (reportEveryMs === undefined)
    return { is: 'unknown', reason: 'healthCheck.daemonHealth.status is disabled' }
  if (!report) return { is: 'unknown', reason: 'Rook has not reported its health yet' }
  const describe = (codes: Pick<RegExp, 'test'>): string =>
    Object.entries(report.checks)
      .flatMap(([code, message]) => (codes.test(code) ? `${message.split('\n')[0]} (${code})` : []))
      .join(', ')
  const [is, codes] = statesByCode.find(([, some]) => describe(some) !== '') ?? []
  const isError = !['HEALTH_OK', 'HEALTH_WARN'].includes(report.health)
  if (is && codes && !(is === 'degraded' && isError)) return { is, reason: describe(codes) }
  // Most clusters have several lasting warnings, which would hide an error.
  const errors = describe({ test: (code) => report.errors.includes(code) || !!codes?.test(code) })
  const reason = [report.health, errors || describe(/./)].filter(Boolean).join(': ')
  return { is: isError ? 'failing' : 'sound', reason }
}

/** Long enough for a restart of the operator, and for clocks that differ a little. */
const minStaleAfterMs = 5 * 60_000

/** Like `stateOf`, for a single look. Rook leaves its last report in place when the operator stops. */
export function currentStateOf(cluster: CephCluster, nowMs: number): CephState {
  const { report, reportEveryMs } = cluster
  if (!report || reportEveryMs === undefined) return stateOf(cluster)
  const ageMs = nowMs - report.atMs
  return ageMs <= Math.max(minStaleAfterMs, 3 * reportEveryMs)
    ? stateOf(cluster)
    : { is: 'unknown', reason: `Rook last reported ${Math.floor(ageMs / 60_000)} minutes ago` }
}

export interface LeavingNode {
  name: string
  /** False if it has no Node. */
  isReady: boolean
  isCordoned: boolean
  /** It does not come back, and neither do its disks. */
  isRemoved: boolean
}

const isInService = ({ name, isReady, isCordoned }: LeavingNode, { daemons }: CephCluster): boolean =>
  isReady && (!isCordoned || daemons.some(({ node }) => node === name))

/**
 * Whether taking these nodes down could harm it. A node that is down or drained already may be the reason why it is
 * degraded, and the step is what brings that node back. But a drained node's disks may have the last copies, if another
 * has failed since. Without OSDs, it has no data and is never healthy.
 */
export function isAffected(cluster: CephCluster, nodes: readonly LeavingNode[]): boolean {
  const matters = (node: LeavingNode): boolean =>
    isInService(node, cluster) || (node.isReady && node.isRemoved)
  return !cluster.isExternal && cluster.daemons.some(({ kind }) => kind === 'osd') && nodes.some(matters)
}

export interface CephObstacle {
  reason: string
  /** What the user has to change. Waiting does not help. */
  finalRemedy?: string
}

/**
 * Why these nodes must stay up for now. Reports are compared with each other, because the clocks may differ.
 * @param outdatedAtMs the time of the last report that may predate the previous step's effects
 */
export function obstacleTo(
  cluster: CephCluster,
  nodes: readonly LeavingNode[],
  outdatedAtMs: number | undefined,
): CephObstacle | undefined {
  const { id, daemons, managesBudgets, report, reportEveryMs } = cluster
  const hosts = nodes.filter(({ name }) => daemons.some(({ node }) => node === name))
  if (hosts.length > 1 && !managesBudgets)
    return {
      reason: `${id} has no disruption budgets, and would lose ${hosts.length} hosts at once`,
      finalRemedy: 'Take one node at a time, or set its disruptionManagement.managePodBudgets',
    }
  const { is, reason } = stateOf(cluster)
  const described = `${is === 'unknown' ? `the state of ${id}` : id} is ${is}: ${reason}`
  if (reportEveryMs === undefined) return { reason: described, finalRemedy: 'Enable it' }
  // Degraded data is still served, so it does not depend on nodes that are drained already.
  const isSpared = is === 'degraded' && !nodes.some((node) => isInService(node, cluster))
  if (is !== 'sound' && !isSpared) return { reason: described }
  return report?.atMs === outdatedAtMs ? { reason: `Rook has yet to report on ${id} again` } : undefined
}
