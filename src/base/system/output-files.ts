import { randomBytes } from 'node:crypto'
import type { Stats } from 'node:fs'
import { lstat, open, readlink, realpath, rename, rm, stat, writeFile } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { HoldfastError, InvalidInputError, ignoreErrno, isErrno } from '../errors.ts'
import { folderError, syncPath } from './files.ts'

/** A file that the user asked for. */
export interface OutputFile {
  path: string
  content: string | AsyncIterable<Uint8Array>
  /** Only its owner may read it. Otherwise an existing file keeps its mode, and the umask applies to a new one. */
  isPrivate?: boolean
  /** Checks the complete file before it replaces anything. */
  verify?: (draft: string) => Promise<void>
}

type Owner = Pick<Stats, 'uid' | 'gid'>

/**
 * Writes all files next to their targets, and renames them only when each is complete. Follows symbolic links. Devices
 * and pipes, such as /dev/stdout, are written directly.
 * @param owner gets the new files. Existing ones keep their owner.
 * @throws what `outputFailed` returns
 */
export async function writeOutputFiles(files: readonly OutputFile[], owner?: Owner): Promise<void> {
  const drafts: { path: string; target: string; draft: string }[] = []
  let current = ''
  try {
    for (const file of files) {
      const { path } = file
      current = path
      const former = await stat(path).catch(ignoreErrno('ENOENT'))
      if (isDescriptor(path) || (former && !former.isFile())) {
        await writeFile(path, file.content, { flag: 'a' })
        continue
      }
      const target = await followLinks(path)
      const draft = join(dirname(target), `.holdfast-${randomBytes(6).toString('hex')}.new`)
      drafts.push({ path, target, draft })
      await writeDraft(draft, file, former, owner)
      await file.verify?.(draft)
    }
    for (const { path, target, draft } of drafts) {
      current = path
      await rename(draft, target)
      // A directory may be writable but not readable, and some file systems cannot sync one.
      await syncPath(dirname(target)).catch(ignoreErrno('EACCES', 'EINVAL', 'ENOTSUP'))
    }
  } catch (error) {
    for (const { draft } of drafts) await rm(draft, { force: true }).catch(() => {})
    throw outputFailed(current, error)
  }
}

/** It may lead to a file that the shell has opened, which a rename would take away. */
const isDescriptor = (path: string): boolean => /^\/(dev\/(std(out|err)|fd\/\d+)|proc\/.*)$/.test(path)

/** The target need not exist. The caller's `stat` has ruled out a loop. */
async function followLinks(path: string): Promise<string> {
  const folder = await realpath(dirname(path))
  const isLink = (await lstat(path).catch(ignoreErrno('ENOENT')))?.isSymbolicLink()
  return isLink ? followLinks(resolve(folder, await readlink(path))) : join(folder, basename(path))
}

async function writeDraft(
  draft: string,
  { content, isPrivate }: OutputFile,
  former: Stats | undefined,
  owner: Owner | undefined,
): Promise<void> {
  const handle = await open(draft, 'wx', isPrivate || former ? 0o600 : 0o666)
  try {
    await writeFile(handle, content)
    // Some file systems have no owners or modes.
    const unsupported = ignoreErrno('EPERM', 'ENOTSUP', 'EINVAL')
    const kept = former ?? owner
    if (kept) await handle.chown(kept.uid, kept.gid).catch(unsupported)
    if (former && !isPrivate) await handle.chmod(former.mode & 0o777).catch(unsupported)
    await handle.sync()
  } finally {
    await handle.close()
  }
}

/** A path that cannot hold a file is bad input. Anything else, such as a full disk, is `output-failed`. */
export function outputFailed(where: string, error: unknown): HoldfastError {
  if (error instanceof HoldfastError) return error
  const message = `${where} cannot be written: ${folderError(error)}`
  if (isErrno(error, 'ENOENT', 'ENOTDIR', 'EISDIR', 'EEXIST', 'EACCES', 'EROFS', 'ELOOP', 'ENAMETOOLONG'))
    return new InvalidInputError(message, [], 'Specify another path.')
  return new HoldfastError('output-failed', message, {
    remedy: 'The output was not saved. Free disk space, or write it somewhere else.',
    cause: error,
  })
}
