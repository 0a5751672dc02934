import { lchownSync, lstatSync, readdirSync, type Stats, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { isErrno } from '../errors.ts'

/**
 * Gives root's files at `path` to the owner of the folder that contains `path`, so that root can work in a user's
 * folders without locking that user out. Does nothing unless this process is root, and follows no link at or below `path`.
 * @param depth how many levels below `path` are included
 */
export function inheritOwner(path: string, depth = Number.POSITIVE_INFINITY): void {
  if (process.geteuid?.() !== 0) return
  ifPossible(() => {
    const owner = statSync(dirname(path))
    if (owner.uid !== 0) give(path, owner, depth)
  })
}

function give(path: string, owner: Stats, depth: number): void {
  const found = lstatSync(path)
  if (found.uid === 0) lchownSync(path, owner.uid, owner.gid)
  if (depth === 0 || !found.isDirectory()) return
  for (const name of readdirSync(path)) ifPossible(() => give(join(path, name), owner, depth - 1))
}

/** Other processes remove files meanwhile, and some file systems do not let root change owners. */
function ifPossible(action: () => void): void {
  try {
    action()
  } catch (error) {
    if (!isErrno(error, 'ENOENT', 'ENOTDIR', 'EPERM', 'EACCES', 'EROFS')) throw error
  }
}
