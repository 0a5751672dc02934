import { existsSync } from 'node:fs'
import { chmod, copyFile, mkdir, readdir, readFile, rename, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { HoldfastError } from '../../base/errors.ts'
import { localHost } from '../../base/exec/local.ts'

export const haproxyBinary = '/usr/sbin/haproxy'

/**
 * Creates a minimal root directory for HAProxy or other binaries, with the libraries that ldd lists. Files are copied
 * from `source`: the machine root, or / if the host has HAProxy. A directory with different contents is replaced, so
 * nothing may be running in it.
 */
export async function ensureMinimalRoot(
  target: string,
  source: string,
  programs: readonly string[] = [haproxyBinary],
): Promise<void> {
  const files = await programFiles(source, programs)
  const same = await Promise.all(files.map(({ path, original }) => isCopy(join(target, path), original)))
  if (same.every(Boolean)) return
  const half = `${target}.half`
  await rm(half, { recursive: true, force: true })
  for (const { path, original } of files) {
    const copy = join(half, path)
    await mkdir(dirname(copy), { recursive: true, mode: 0o755 })
    await copyFile(original, copy)
    await chmod(copy, 0o755)
  }
  for (const folder of ['etc', 'run', 'empty']) await mkdir(join(half, folder), { mode: 0o755 })
  await rm(target, { recursive: true, force: true })
  await rename(half, target)
}

interface ProgramFile {
  /** The path inside the new root. */
  path: string
  /** The file on this host. */
  original: string
}

/**
 * Links are resolved inside `source`. The loader is an absolute link, so from outside it resolves to the host's loader,
 * which crashes with any libc but its own.
 */
async function programFiles(source: string, programs: readonly string[]): Promise<ProgramFile[]> {
  const inside = async (...command: [string, ...string[]]): Promise<string> =>
    (await localHost().run(source === '/' ? command : ['chroot', source, ...command])).stdout
  const paths = [...new Set([...programs, ...libraries(await inside('ldd', ...programs))])]
  const resolved = (await inside('readlink', '-e', '--', ...paths)).split('\n')
  return paths.map((path, index) => ({ path, original: join(source, resolved[index] ?? path) }))
}

async function isCopy(copy: string, original: string): Promise<boolean> {
  return existsSync(copy) && (await readFile(copy)).equals(await readFile(original))
}

/** The files in ldd's output, including the loader. Pure. */
export function libraries(ldd: string): string[] {
  return ldd.split('\n').flatMap((line) => {
    const path = /=>\s+(\/\S+)\s+\(/.exec(line)?.[1] ?? /^\s*(\/\S+)\s+\(/.exec(line)?.[1]
    return path ? [path] : []
  })
}

/** Returns the first of these roots that has HAProxy. Default: the newest machine root in the cache. */
export async function haproxySource(named: readonly string[], cache: string): Promise<string> {
  const family = join(cache, 'assets', 'machine-root')
  const cached = (await readdir(family).catch(() => [])).map((name) => join(family, name, 'files'))
  const found = [...named, ...cached, '/'].find((root) => existsSync(join(root, haproxyBinary)))
  if (found) return found
  throw new HoldfastError('haproxy-missing', 'HAProxy not found in the machine root or on this host', {
    remedy: 'Run `holdfast assets fetch`, or install haproxy.',
  })
}
