import { globSync, readFileSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { execa } from 'execa'

const project = join(import.meta.dirname, '..')

/** Commits whose data must keep opening (docs/contributing/formats.md), and the Kubernetes that each creates by default. */
export const oldReleases = {
  a016404: '1.36.3',
  dd27bbd: '1.37.3',
  '8892570d': '1.37.3',
  '64de1afc': '1.37.3',
  c1305f74: '1.37.3',
  '6c4e9d49': '1.37.3',
} as const

export type OldCommit = keyof typeof oldReleases

export interface OldRelease {
  folder: string
  /** Its own cache of assets. */
  cache: string
  /** Its own Node. */
  node: string
}

/**
 * An export of the sources in this folder. Modules move between releases, so it is found by its name.
 * @param file its module's name, if several have such an export
 */
export async function exportOf(folder: string, name: string, file = '*') {
  const declaration = new RegExp(`^export (const|(async )?function) ${name}\\b`, 'm')
  const modules = globSync(join(folder, 'src', '**', `${file}.ts`)).filter((path) =>
    declaration.test(readFileSync(path, 'utf8')),
  )
  if (modules.length !== 1) throw new Error(`${modules.length} modules in ${folder} export ${name}`)
  return (await import(String(modules[0])))[name]
}

/**
 * Takes a commit from git's history, lets it install its packages, and fills a cache for it without compiling anything.
 * @param sharedCache today's cache. Only today's assets are added to it; the release's own cache is in its folder `tests`.
 */
export async function installOldRelease(
  commit: string,
  folder: string,
  sharedCache: string,
  versions: readonly string[] = [oldReleases[commit as OldCommit]],
): Promise<OldRelease> {
  const cache = join(sharedCache, 'tests', `release-${commit}`)
  const node = join(folder, 'node_modules', '.bin', 'node')
  await mkdir(folder, { recursive: true })
  // Under sudo, the clone belongs to another user.
  await execa('git', ['-c', `safe.directory=${project}`, 'archive', commit], {
    cwd: project,
    encoding: 'buffer',
    maxBuffer: 2 ** 30,
  }).pipe('tar', ['-x', '-C', folder])
  await execa(join(folder, 'holdfast'), ['version'])
  for (const version of versions)
    await execa(process.execPath, [
      join(import.meta.dirname, 'seed-old-assets.ts'),
      folder,
      cache,
      sharedCache,
      version,
    ])
  return { folder, cache, node }
}
