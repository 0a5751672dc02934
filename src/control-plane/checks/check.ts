import type { Report } from '../../base/events.ts'
import type { ApiContext, CheckContext } from './context.ts'

/** One named condition of a healthy cluster. */
export interface Check<Context = CheckContext> {
  /** Stable, in kebab-case. */
  name: string
  title: string
  /** An unreachable cluster is a failed outcome, not an exception. */
  run(context: Context): Promise<CheckOutcome>
}

/** A check that needs no seats, so every control plane runs it. */
export type ApiCheck = Check<ApiContext>

/** Extra checks that run alongside a control plane's own. @param isAdopted Holdfast has not changed the cluster */
export type ExtraChecks = (context: ApiContext, isAdopted: boolean) => Promise<CheckResult[]>

/** The title is true. */
export const passed = (reason: string): CheckOutcome => ({ ok: true, reason })
/** The title is true now, but at risk. */
export const warned = (reason: string): CheckOutcome => ({ ok: true, reason, note: 'warning' })
/** The title is false. */
export const failed = (reason: string, cause?: FailureCause): CheckOutcome => ({
  ok: false,
  reason,
  ...(cause && { cause }),
})
/**
 * Whether the title is true is unknown, because it cannot be checked on this cluster, or because of a fault that another
 * check reports. An unexpected error is a failure instead.
 */
export const notChecked = (why: string): CheckOutcome => ({
  ok: true,
  reason: `not checked: ${why}`,
  note: 'not-checked',
})
/** Not checked, because the cluster is still setting it up. */
export const notCheckedYet = (why: string): CheckOutcome => ({ ...notChecked(why), note: 'soon' })

/** The worst of what was found: something is missing, was not examined, or is at risk. Otherwise it passes. */
export function outcome(
  missing: readonly string[],
  summary: string,
  { unchecked = [], risks = [] }: { unchecked?: readonly string[]; risks?: readonly string[] } = {},
): CheckOutcome {
  if (missing.length > 0) return failed([...missing, ...risks].join('; '))
  if (unchecked.length > 0) return notChecked([...unchecked, ...risks].join('; '))
  return risks.length > 0 ? warned(risks.join('; ')) : passed(summary)
}

/**
 * The only reason for a failure, if commands may tolerate it. `stopped`: an operator stopped a component.
 * `left-to-user`: the user provides or changed that part, such as a pod network or a load balancer.
 * `fewer-masters`: a recovery left fewer masters than are declared.
 */
export type FailureCause = 'stopped' | 'left-to-user' | 'fewer-masters'

export interface CheckOutcome {
  /** False if the check failed. */
  ok: boolean
  /** What was found if the check passes, otherwise what is missing or why it was not checked. */
  reason: string
  /** Only with `ok`. `soon` is not checked yet; commands that wait keep waiting until it is. */
  note?: 'warning' | 'not-checked' | 'soon'
  cause?: FailureCause
}

export interface CheckResult extends CheckOutcome {
  name: string
  title: string
}

/** The failures that a command does not wait for, each given by its `cause`, or else by its check's name. */
export type Tolerance = readonly string[]

/** How a command waits for checks. */
export interface Waiting {
  timeoutMs: number
  /** Between two rounds. */
  pauseMs?: number
  report: Report
  /** Throw on timeout instead of returning the last results. */
  mustPass: boolean
  /** Default: no failure. */
  tolerates?: Tolerance
  /** Called between rounds. It can throw to end the wait. */
  between?: () => Promise<void>
}
