import type { Problem } from '../../../base/errors.ts'

export const gib = 1024 ** 3

export const size = (bytes: number): string => `${(bytes / gib).toFixed(1)} GiB`

/** A reason why this host cannot run a cluster. */
export const hostError = (path: string, message: string, remedy?: string): Problem => ({
  severity: 'error',
  path,
  message,
  ...(remedy ? { remedy } : {}),
})

/** Something that may keep this host from running a cluster later. */
export const hostWarning = (path: string, message: string, remedy?: string): Problem => ({
  ...hostError(path, message, remedy),
  severity: 'warning',
})
