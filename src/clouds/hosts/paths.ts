import { posix } from 'node:path'

/** A path on a host, without `..` and without repeated or final slashes. */
export const normalPath = (path: string): string => posix.resolve('/', path)

/** Whether a path is this folder or below it. Both must be normal. */
export const isWithin = (path: string, folder: string): boolean =>
  path === folder || path.startsWith(folder === '/' ? '/' : `${folder}/`)
