import { warn } from '../../base/events.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { withAdminApi } from '../access/admin-entry.ts'
import { apiLimits } from '../cluster/smoke-test.ts'
import type { Cluster, Operation } from '../operation.ts'

/** One command's change to a running cluster. */
export interface Change {
  /** A function, because a key rotation reopens the cluster. */
  cluster(): Cluster
  /** The steps of the plan; see `stepId`. */
  steps: readonly string[]
  /** The nodes that were unhealthy when the plan was made. */
  broken?: readonly string[] | undefined
  /** All its steps repair or revert something, so it is compared only at the end. */
  isRepair?: boolean
  /** The Helm releases that it touches, as `NAMESPACE/NAME`. */
  releases?: readonly string[]
  /** Whether the last comparison waits until add-ons have replaced all their pods. Default: true. */
  awaitsRollouts?: boolean
  /** How long a regression may last. Default: as in `operation.comparison`, or else 10 minutes. */
  timeoutMs?: number | undefined
  /** Also limits each wait for Ceph. */
  drainTimeoutMs?: number | undefined
}

export interface GuardContext extends Pick<Change, 'cluster'> {
  operation: Operation
  broken: readonly string[]
  releases: readonly string[]
  timeoutMs: number
  awaitsRollouts: boolean
  withApi<T>(action: (api: KubeApi) => Promise<T>): Promise<T>
  /** Names something that could not be checked, once for each topic. */
  warnOnce(message: string, topic?: string): void
}

const defaultTimeoutMs = 10 * 60_000

export function contextOf(operation: Operation, change: Change): GuardContext {
  const { cluster, broken = [], releases = [], awaitsRollouts = true } = change
  const warned = new Set<string>()
  return {
    operation,
    cluster,
    broken,
    releases,
    awaitsRollouts,
    timeoutMs: change.timeoutMs ?? operation.comparison?.timeoutMs ?? defaultTimeoutMs,
    withApi: (action) => withAdminApi(cluster(), action, apiLimits),
    warnOnce(message, topic = message) {
      if (!warned.has(topic)) warn(operation.report, message)
      warned.add(topic)
    },
  }
}
