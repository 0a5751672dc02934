import type { Problem } from '../../../common/errors.ts'
import { AwsRefusedError } from '../api.ts'

/** A problem that keeps a declaration from being deployed, but not from being stored. */
export const blocker = (path: string, message: string, remedy: string): Problem => ({
  severity: 'error',
  blocks: 'update',
  path,
  message,
  remedy,
})

/** An empty list if AWS refused for this reason. */
export function orNothing(error: unknown, reason: RegExp): [] {
  if (error instanceof AwsRefusedError && reason.test(error.reason)) return []
  throw error
}
