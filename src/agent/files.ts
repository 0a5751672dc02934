import { readFileSync } from 'node:fs'
import { basename } from 'node:path'
import { ignoreErrno } from '../base/errors.ts'
import { readIfThere as readInThreadPool, writeDurably as writeAside } from '../base/system/files.ts'

/**
 * Loops poll many small files, and the thread pool costs several times more than reading them. Files that may be on
 * a data disk still use it, because that disk may hang.
 */
export async function readIfThere(path: string): Promise<string | undefined> {
  if (!/^\/(etc|run|proc\/self)\//.test(path)) return readInThreadPool(path)
  try {
    return readFileSync(path, 'utf8')
  } catch (error) {
    return ignoreErrno('ENOENT', 'ENOTDIR')(error)
  }
}

/** Only this process writes these files, so a temporary file left by a crash is overwritten next time. */
export const writeDurably = (path: string, content: string, mode = 0o600): Promise<void> =>
  writeAside(path, content, mode, `.${basename(path)}.new`)

/** Writes the file only if it differs. Returns whether it did. */
export async function writeIfChanged(path: string, content: string, mode = 0o600): Promise<boolean> {
  if ((await readIfThere(path)) === content) return false
  await writeDurably(path, content, mode)
  return true
}
