import { join } from 'node:path'
import { expect, test } from 'vitest'
import { architectures } from '../../src/assets/architecture.ts'
import { writeBundle } from '../../src/assets/bundle-file.ts'
import { busyboxRecipe } from '../../src/assets/busybox.ts'
import { type Asset, readAsset } from '../../src/assets/cache.ts'
import { kubectlRecipe, metricsServerRecipe, probeRecipe } from '../../src/assets/catalog.ts'
import { binRecipe, imagesRecipe } from '../../src/assets/derived.ts'
import { fetchAssets } from '../../src/assets/fetch.ts'
import { assetId } from '../../src/assets/recipe.ts'
import { leafRecipes } from '../../src/assets/resolve.ts'
import { componentVersions } from '../../src/assets/versions.ts'
import { kubernetes } from '../../src/base/constants.ts'
import { publish } from './filled-cache.ts'
import { scratch } from './scratch.ts'

test.each(architectures)('every asset of a bundle for %s hosts reaches the cache', async (architecture) => {
  const kubernetesVersion = kubernetes.defaultVersion
  const versions = componentVersions(kubernetesVersion, architecture)
  const [online, cache] = [await scratch(), await scratch()]
  const recipes = [
    ...Object.values(leafRecipes(versions)),
    metricsServerRecipe(versions),
    probeRecipe(architecture),
    busyboxRecipe(architecture),
  ]
  const made: Record<string, Asset> = {}
  for (const recipe of [...recipes, kubectlRecipe(kubernetesVersion)])
    made[recipe.name] = await publish(online, recipe)
  const bundle = join(online, 'bundle.tar')
  await writeBundle(bundle, kubernetesVersion, Object.values(made), () => {}, architecture)
  // These cannot be assembled from the small files.
  for (const derived of [imagesRecipe, binRecipe]) await publish(cache, derived(versions, made))

  await fetchAssets({ kubernetesVersion, architecture, cache, bundle, sites: false, report: () => {} })

  for (const recipe of recipes)
    expect(await readAsset(cache, assetId(recipe)), recipe.name).toMatchObject({ source: 'bundle' })
})
