import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type Asset, publishAsset } from '../../src/assets/cache.ts'
import { metricsServerRecipe } from '../../src/assets/catalog.ts'
import { binariesRoot } from '../../src/assets/debian/binaries.ts'
import { binRecipe, type InputAssets, imagesRecipe, templateRecipe } from '../../src/assets/derived.ts'
import { machineRootRecipe } from '../../src/assets/machine-root.ts'
import { assetId, type Recipe } from '../../src/assets/recipe.ts'
import { leafRecipes } from '../../src/assets/resolve.ts'
import { componentVersions } from '../../src/assets/versions.ts'
import { kubernetes } from '../../src/base/constants.ts'

const versions = componentVersions(kubernetes.defaultVersion)

/** Puts an asset into the cache, with a small file in place of its content. */
export const publish = (cache: string, recipe: Recipe): Promise<Asset> =>
  publishAsset(cache, assetId(recipe), async (dir) => {
    await writeFile(join(dir, 'file'), recipe.name)
    if (recipe.name === 'nft') await mkdir(binariesRoot(dir))
    if (recipe === machineRootRecipe) {
      await mkdir(join(dir, 'var/lib/dpkg'), { recursive: true })
      await writeFile(join(dir, 'var/lib/dpkg/status'), '')
    }
    return 'built'
  })

/** Puts into the cache what the recipes of one asset each make, with a small file in place of the content. */
export async function fillLeaves(cache: string, without: readonly string[] = []): Promise<InputAssets> {
  const made: Record<string, Asset> = {}
  for (const recipe of [
    machineRootRecipe,
    ...Object.values(leafRecipes(versions)),
    metricsServerRecipe(versions),
  ]) {
    if (!without.includes(recipe.name)) made[recipe.name] = await publish(cache, recipe)
  }
  return made
}

/** The same, and what is made from those. */
export async function fillCache(cache: string): Promise<void> {
  const made = await fillLeaves(cache)
  const images = await publish(cache, imagesRecipe(versions, made))
  const bin = await publish(cache, binRecipe(versions, made))
  await publish(cache, templateRecipe(versions, images, bin))
}
