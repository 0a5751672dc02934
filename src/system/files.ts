import { randomBytes } from 'node:crypto'
import { mkdirSync, statSync } from 'node:fs'
import { mkdir, open, readFile, rename, rm } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { isErrno, messageOf } from '../common/errors.ts'

const chosenByChance = (path: string): string => `.${basename(path)}.${randomBytes(6).toString('hex')}.new`

/**
 * Written aside, synced, renamed, folder synced: after a kill or a power cut it is the old content or the new
 * one, whole. Makes the folder where it is missing. `draft` is the name of the file aside: one that is always
 * the same is overwritten after a kill, where nobody else writes. It begins with a dot, because kubelet reads
 * every other file in its folder of manifests.
 */
export async function writeDurably(
  path: string,
  content: string | Buffer,
  mode = 0o600,
  draft = chosenByChance(path),
): Promise<void> {
  const folder = dirname(path)
  await mkdir(folder, { recursive: true })
  const aside = join(folder, draft)
  try {
    const file = await open(aside, 'w', mode)
    try {
      await file.chmod(mode)
      await file.writeFile(content)
      await file.sync()
    } finally {
      await file.close()
    }
    await rename(aside, path)
  } catch (error) {
    await rm(aside, { force: true })
    throw error
  }
  await syncPath(folder)
}

/** The file's text; undefined if it does not exist. */
export async function readIfThere(path: string): Promise<string | undefined> {
  try {
    return await readFile(path, 'utf8')
  } catch (error) {
    if (isErrno(error, 'ENOENT', 'ENOTDIR')) return undefined
    throw error
  }
}

/**
 * Makes the folder `path` and what is missing above it, each with `mode`, and returns the uppermost that
 * it made. For paths that a user names: `mkdir` of node:fs with `recursive` never returns where the kernel
 * lets nobody make a folder, as below /proc.
 *
 * @throws what the kernel says of the uppermost folder that cannot be made
 */
export function makeFolder(path: string, mode = 0o700): string | undefined {
  if (isFolder(path)) return undefined
  const above = dirname(path)
  const first = above === path ? undefined : makeFolder(above, mode)
  try {
    mkdirSync(path, { mode })
  } catch (error) {
    // Somebody else was quicker.
    if (!(isErrno(error, 'EEXIST') && isFolder(path))) throw error
  }
  return first ?? path
}

const isFolder = (path: string): boolean => statSync(path, { throwIfNoEntry: false })?.isDirectory() === true

/** Makes a file's content last, or what was renamed or made in a folder, whatever happens to the host. */
export async function syncPath(path: string): Promise<void> {
  const handle = await open(path, 'r')
  try {
    await handle.sync()
  } finally {
    await handle.close()
  }
}

/** Why a folder cannot be used, in words. */
export function folderFault(error: unknown): string {
  if (isErrno(error, 'EACCES', 'EPERM')) return `permission denied (${messageOf(error)})`
  if (isErrno(error, 'EROFS')) return `it is on a read-only file system (${messageOf(error)})`
  if (isErrno(error, 'ENOSPC', 'EDQUOT')) return `no space is left (${messageOf(error)})`
  if (isErrno(error, 'ENOTDIR', 'EEXIST', 'EISDIR'))
    return `something that is no folder is in the way (${messageOf(error)})`
  return messageOf(error)
}
