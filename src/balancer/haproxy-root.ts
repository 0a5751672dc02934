import { existsSync } from 'node:fs'
import { chmod, copyFile, mkdir, readdir, rename, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { HoldfastError } from '../common/errors.ts'
import { localHost } from '../hosts/local.ts'

export const haproxyBinary = '/usr/sbin/haproxy'

/**
 * Creates the small root folder that HAProxy or other programs run in, with the libraries listed by ldd. They are
 * copied from `source`: the machines' root, or / if the host has HAProxy. Done only once and atomically.
 */
export async function ensureProgramRoot(
  target: string,
  source: string,
  programs: readonly string[] = [haproxyBinary],
): Promise<void> {
  if (existsSync(target)) return
  const half = `${target}.half`
  await rm(half, { recursive: true, force: true })
  const { stdout } = await localHost().run(
    source === '/' ? ['ldd', ...programs] : ['chroot', source, 'ldd', ...programs],
  )
  for (const path of new Set([...programs, ...libraries(stdout)])) {
    const copy = join(half, path)
    await mkdir(dirname(copy), { recursive: true, mode: 0o755 })
    await copyFile(join(source, path), copy)
    await chmod(copy, 0o755)
  }
  for (const folder of ['etc', 'run', 'empty']) await mkdir(join(half, folder), { mode: 0o755 })
  await rename(half, target)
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
  throw new HoldfastError('haproxy-missing', 'HAProxy is neither in the machines’ root nor on this host', {
    remedy: 'Run `holdfast assets fetch`, or install haproxy.',
  })
}
