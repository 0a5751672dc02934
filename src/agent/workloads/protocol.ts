import type { Loss } from '../../core/plan/data-loss.ts'
import type { ClusterSpec } from '../../spec/types.ts'
import type { Identity } from '../instance-provider.ts'

/**
 * How the agent and the workloads process talk: lines of JSON over a socket on which the agent listens. The process
 * reports regularly, and the agent replies with its orders. Both run the same file, so the protocol is unversioned.
 */

export const workloadsSocket = '/run/holdfast-workloads.sock'
export const reportEveryMs = 4_000

/** The part of the orders that changes. */
export interface Assignment {
  coordinates?: boolean
  /** The current cluster spec, while the agent coordinates and can read it. */
  declared?: ClusterSpec
  /** Nodes whose machines were recently terminated. Their pods and volumes must be released. */
  deadNodes?: readonly string[]
  /** Nodes that repair may have to replace. The process reports what would be lost with them. */
  brokenNodes?: readonly string[]
}

export interface Orders extends Assignment {
  identity: Identity
  cluster: ClusterSpec
}

export interface Report {
  /** Why each part waits. */
  waiting: Record<string, string>
  /** For each unhealthy node, once known: the first few things that would be lost with it. */
  losses?: Record<string, readonly Loss[]>
  binSize?: BinSize | undefined
}

/** The volumes in the recycle bin, and the capacity of those and of the bound ones that do not have their own `Retain`. */
type BinSize = Record<'volumes' | 'bytes' | 'boundBytes', number>

/** The add-on sets it in the workloads process, and each report sets it in the agent. Only the coordinator has one. */
export const binSize: { current: BinSize | undefined } = { current: undefined }

const maxParts = 12
const maxReasonLength = 400

/** Reasons can quote users' objects, and the agent keeps them in its memory. */
export const bounded = (waiting: Iterable<readonly [string, string]>): Record<string, string> =>
  Object.fromEntries(
    [...waiting]
      .slice(0, maxParts)
      .map(([part, why]) => [part, why.length > maxReasonLength ? `${why.slice(0, maxReasonLength)}…` : why]),
  )

export const lineOf = (message: Orders | Report): string => `${JSON.stringify(message)}\n`
