import { existsSync } from 'node:fs'
import { cp, mkdir, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { architecture } from '../../../assets/architecture.ts'
import { readAsset } from '../../../assets/cache.ts'
import { binariesRoot } from '../../../assets/debian/binaries.ts'
import { haproxyRecipe } from '../../../assets/debian/catalog.ts'
import { assetId } from '../../../assets/recipe.ts'
import { HoldfastError } from '../../../base/errors.ts'
import { readIfThere } from '../../../base/system/files.ts'

export const haproxyBinary = '/usr/sbin/haproxy'

/**
 * Creates the root directory that a load balancer runs in, from the HAProxy in the cache. A copy of another HAProxy is
 * replaced, so nothing may be running in it. If the cache has none, that copy stays.
 * @throws HoldfastError `haproxy-missing`
 */
export async function ensureHaproxyRoot(target: string, cache: string): Promise<void> {
  const asset = await readAsset(cache, assetId(haproxyRecipe(architecture())))
  if (!asset && existsSync(join(target, haproxyBinary))) return
  if (!asset)
    throw new HoldfastError('haproxy-missing', `HAProxy is not in ${cache}`, {
      remedy: 'Run `holdfast assets fetch`.',
    })
  if ((await readIfThere(join(target, 'sha256'))) === asset.sha256) return
  const half = `${target}.half`
  await rm(half, { recursive: true, force: true })
  await cp(binariesRoot(asset.dir), half, { recursive: true })
  for (const folder of ['etc', 'run', 'empty']) await mkdir(join(half, folder), { mode: 0o755 })
  await writeFile(join(half, 'sha256'), asset.sha256)
  await rm(target, { recursive: true, force: true })
  await rename(half, target)
}
