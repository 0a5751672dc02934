import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { chmod, mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { sha256Of } from '../base/digest.ts'
import { ignoreErrno, isErrno } from '../base/errors.ts'
import { syncFileSystem } from './command.ts'
import { describeTree, formatManifest } from './manifest.ts'

/** Where an asset came from when it was added to the cache. */
export type AssetSource = 'bundle' | 'official' | 'built'

/** A cached asset. Its files are in `dir`, which is immutable. */
export interface Asset {
  readonly name: string
  readonly version: string
  /** Hash of the recipe, so changing the recipe yields a different asset. */
  readonly key: string
  readonly dir: string
  readonly source: AssetSource
  /** Total size of all files. */
  readonly bytes: number
  /** Hash of the manifest, which has the hash of every file. */
  readonly sha256: string
}

export type AssetId = Pick<Asset, 'name' | 'version' | 'key'>

/** `CACHE/assets/NAME/VERSION-KEY`: `files/`, `manifest` and `stamp.json`. */
export const assetHome = (cache: string, { name, version, key }: AssetId): string =>
  join(cache, 'assets', name, `${version}-${key}`)

/** Returns the asset if it is in the cache. Does not check its files; `findDamage` does. */
export async function readAsset(cache: string, wanted: AssetId): Promise<Asset | undefined> {
  const home = assetHome(cache, wanted)
  try {
    const stamp = JSON.parse(await readFile(join(home, 'stamp.json'), 'utf8')) as Omit<Asset, 'dir'>
    return { ...stamp, dir: join(home, 'files') }
  } catch (error) {
    if (isErrno(error, 'ENOENT') || error instanceof SyntaxError) return undefined
    throw error
  }
}

/**
 * Calls `fill` on a new directory, then moves it into the cache atomically. A crash leaves either the complete asset
 * or a stale directory, which the next call removes. The caller must hold the asset's lock.
 */
export async function publishAsset(
  cache: string,
  wanted: AssetId,
  fill: (dir: string) => Promise<AssetSource>,
  aside: 'damaged' | 'outdated' = 'damaged',
): Promise<Asset> {
  const home = assetHome(cache, wanted)
  const parent = join(home, '..')
  await removeLeftovers(parent, wanted.key)
  const building = join(parent, `.${wanted.key}-${randomBytes(4).toString('hex')}`)
  const files = join(building, 'files')
  await mkdir(files, { recursive: true })
  await chmod(files, 0o755)
  try {
    const source = await fill(files)
    const entries = await describeTree(files)
    const manifest = formatManifest(entries)
    const asset = {
      ...wanted,
      source,
      bytes: entries.reduce((sum, entry) => sum + Math.max(entry.size, 0), 0),
      sha256: sha256Of(manifest),
    }
    await writeFile(join(building, 'manifest'), manifest)
    await writeFile(join(building, 'stamp.json'), `${JSON.stringify(asset, undefined, 1)}\n`)
    await syncFileSystem(building)
    await moveAside(cache, wanted, aside)
    await rename(building, home)
    await syncFileSystem(parent)
    return { ...asset, dir: join(home, 'files') }
  } catch (error) {
    await rm(building, { recursive: true, force: true })
    throw error
  }
}

/** Moves a corrupt or outdated copy aside. Running machines may still use it, so only the user deletes it. */
async function moveAside(cache: string, asset: AssetId, folder: string): Promise<void> {
  const home = assetHome(cache, asset)
  if (!existsSync(home)) return
  const target = join(cache, folder)
  await mkdir(target, { recursive: true, mode: 0o700 })
  const name = `${asset.name}-${asset.version}-${asset.key}-${randomBytes(4).toString('hex')}`
  await rename(home, join(target, name))
}

async function removeLeftovers(parent: string, key: string): Promise<void> {
  const names = await readdir(parent).catch(() => [])
  for (const name of names) {
    if (!name.startsWith(`.${key}-`)) continue
    // Only root can remove what it left under sudo.
    await rm(join(parent, name), { recursive: true, force: true }).catch(ignoreErrno('EACCES'))
  }
}
