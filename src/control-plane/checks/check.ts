import type { CheckContext } from './context.ts'
import type { CheckOutcome } from './result.ts'

/** One condition of a working cluster, with a name. */
export interface Check<Context = CheckContext> {
  /** Stable, in kebab-case. */
  name: string
  /** For people. */
  title: string
  /** Does not throw if the cluster does not answer; that is a reason. */
  run(context: Context): Promise<CheckOutcome>
}

/** A check that reads only the Kubernetes API and the cloud's inventory. */
export type ApiCheck = Check<Pick<CheckContext, 'declaration' | 'inventory' | 'nodes' | 'objects'>>

export const passed = (reason: string): CheckOutcome => ({ ok: true, reason })
export const failed = (reason: string): CheckOutcome => ({ ok: false, reason })

/** Passes if nothing is missing. */
export const outcome = (missing: readonly string[], well: string): CheckOutcome =>
  missing.length > 0 ? failed(missing.join('; ')) : passed(well)
