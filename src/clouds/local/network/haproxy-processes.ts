import { statSync } from 'node:fs'
import { join } from 'node:path'
import { tryCall } from '../../../base/errors.ts'
import { allPids, identityOf, type ProcessIdentity } from '../../../base/exec/process.ts'

/** Finds HAProxy by its chroot. Only root can start a process there, while any user can fake the process name. */
export async function haproxiesIn(root: string): Promise<ProcessIdentity[]> {
  // HAProxy chroots into `empty` after reading its configuration.
  const places = [root, join(root, 'empty')].map(placeOf)
  const found: ProcessIdentity[] = []
  for (const pid of await allPids()) {
    const inside = placeOf(`/proc/${pid}/root`)
    const identity = inside !== undefined && places.includes(inside) && (await identityOf(pid))
    if (identity) found.push(identity)
  }
  return found
}

/** Another mount namespace can have the same path, but not the same inode. */
function placeOf(path: string): string | undefined {
  const found = tryCall(() => statSync(path))
  return found && `${found.dev}:${found.ino}`
}
