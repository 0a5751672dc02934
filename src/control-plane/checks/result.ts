import type { Report } from '../../base/events.ts'
export interface CheckOutcome {
  ok: boolean
  /** What was found if the check passes, otherwise what is missing. */
  reason: string
  /** The check passes with a remark. `soon` will resolve itself, and commands that wait do wait for it. */
  note?: 'warning' | 'soon'
}

export interface CheckResult extends CheckOutcome {
  name: string
  title: string
}

/** How a command waits for checks. */
export interface Waiting {
  timeoutMs: number
  /** Between two rounds. */
  pauseMs?: number
  report: Report
  /** Throw after the time limit instead of returning the last results. */
  mustPass: boolean
  /** Called between rounds. It can throw to end the wait. */
  between?: () => Promise<void>
}
