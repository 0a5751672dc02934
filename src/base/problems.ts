import type { Problem } from './errors.ts'

export const error = (path: string, message: string, remedy?: string): Problem => ({
  severity: 'error',
  path,
  message,
  ...(remedy === undefined ? {} : { remedy }),
})

/** A problem that keeps a declaration from being deployed, but not from being stored. */
export const blocker = (...given: Parameters<typeof error>): Problem => ({
  ...error(...given),
  blocks: 'update',
})

export const warning = (...given: Parameters<typeof error>): Problem => ({
  ...error(...given),
  severity: 'warning',
})

/** Keeps the first problem with each message. */
export const withoutRepeats = (problems: readonly Problem[]): Problem[] =>
  problems.filter((one, index) => problems.findIndex(({ message }) => message === one.message) === index)
