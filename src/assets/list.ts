import { isErrno, messageOf } from '../base/errors.ts'
import { isNative } from './architecture.ts'
import { busyboxRecipe } from './busybox.ts'
import { type Asset, type AssetSource, assetHome, readAsset } from './cache.ts'
import { helmRecipe, linearizableRecipe, metricsServerRecipe, probeRecipe } from './catalog.ts'
import { findDamage, type VerifyOptions } from './damage.ts'
import { binRecipe, type InputAssets, imagesRecipe, templateRecipe } from './derived.ts'
import { machineRootRecipe } from './machine-root.ts'
import type { OfficialSites } from './official.ts'
import { assetId, type Recipe } from './recipe.ts'
import { type AssetOptions, leafRecipes } from './resolve.ts'
import { componentVersions } from './versions.ts'

/** One line of `holdfast assets list`. */
export interface ListedAsset {
  name: string
  version: string
  present: boolean
  /** What is wrong with the asset. It is recreated the next time it is needed. */
  damage: string | undefined
  /** Why its files could not be checked: they belong to another user. */
  unseen: string | undefined
  source: AssetSource | undefined
  /** Total size of its files. Files that are hard links to another asset count here too. */
  bytes: number | undefined
  /** Where the asset is or will be. undefined while that depends on a missing asset. */
  path: string | undefined
}

/**
 * Lists every asset of a Kubernetes version, whether or not it is in the cache. It creates and removes no assets, but
 * records which files it checked, as every command does. The first call on a new cache reads every file.
 */
export async function listAssets(
  options: Pick<AssetOptions, 'kubernetesVersion' | 'architecture' | 'cache' | 'verify'>,
): Promise<ListedAsset[]> {
  const { cache, verify: all = false } = options
  const listed: ListedAsset[] = []
  for (const { name, version, recipe, asset } of await observeAssets(options)) {
    listed.push({
      name,
      version,
      present: asset !== undefined,
      ...(await checkFiles(asset, { all, linked: recipe?.linked ?? false })),
      source: asset?.source,
      bytes: asset?.bytes,
      path: recipe && assetHome(cache, assetId(recipe)),
    })
  }
  return listed
}

/** Parts of the containerd directory are readable only by root. The rest of the list is still useful without sudo. */
async function checkFiles(
  asset: Asset | undefined,
  options: VerifyOptions,
): Promise<Pick<ListedAsset, 'damage' | 'unseen'>> {
  try {
    return { damage: asset && (await findDamage(asset, options)), unseen: undefined }
  } catch (error) {
    if (!isErrno(error, 'EACCES', 'EPERM')) throw error
    return { damage: undefined, unseen: messageOf(error) }
  }
}

interface ObservedAsset {
  name: string
  version: string
  /** undefined while it depends on a missing asset. */
  recipe?: Recipe
  asset?: Asset
}

async function observeAssets({
  kubernetesVersion,
  architecture,
  cache,
}: Pick<AssetOptions, 'kubernetesVersion' | 'architecture' | 'cache'>): Promise<ObservedAsset[]> {
  const versions = componentVersions(kubernetesVersion, architecture)
  const isLocal = isNative(versions.architecture)
  const observed: ObservedAsset[] = []
  const observe = async (recipe: Recipe): Promise<Asset | undefined> => {
    const id = assetId(recipe)
    const asset = await readAsset(cache, id)
    observed.push({ name: id.name, version: id.version, recipe, asset })
    return asset
  }
  const absent = (name: string): undefined => void observed.push({ name, version: versions.kubernetes })

  if (isLocal) await observe(machineRootRecipe)
  const made: Record<string, Asset> = {}
  const recipes = Object.values(leafRecipes(versions))
  for (const recipe of recipes) {
    const asset = await observe(recipe)
    if (asset) made[recipe.name] = asset
  }
  const complete = recipes.every((recipe) => made[recipe.name])
  const metricsServer = await observe(metricsServerRecipe(versions))
  if (metricsServer) made[metricsServer.name] = metricsServer
  await observe(probeRecipe(versions.architecture))
  await observe(busyboxRecipe(versions.architecture))
  // These are needed only on demand, so never list them as missing.
  for (const optional of [helmRecipe(), linearizableRecipe()])
    if (await readAsset(cache, assetId(optional))) await observe(optional)
  const images = complete ? await observe(imagesRecipe(versions, made as InputAssets)) : absent('images')
  const bin = complete ? await observe(binRecipe(versions, made as InputAssets)) : absent('bin')
  if (!isLocal) return observed
  if (images && bin) await observe(templateRecipe(versions, images, bin))
  else absent('containerd-template')
  return observed
}

/**
 * Returns the assets that a cluster's machines still need, and the official sites that have the ones we would
 * otherwise build with Go. Skips optional images. Read-only.
 */
export async function missingAssets(
  options: Pick<AssetOptions, 'kubernetesVersion' | 'cache'>,
): Promise<{ names: string[]; sites: (keyof OfficialSites)[] }> {
  const names = (await observeAssets(options))
    .filter(({ name, asset }) => !asset && !['probe', 'metrics-server', 'busybox'].includes(name))
    .map(({ name }) => name)
  const sites = Object.values(leafRecipes(componentVersions(options.kubernetesVersion))).flatMap(
    ({ name, release }) => (release && names.includes(name) ? [release.site] : []),
  )
  return { names, sites: [...new Set(sites)] }
}
