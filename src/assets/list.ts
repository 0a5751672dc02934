import { isErrno, messageOf } from '../base/errors.ts'
import { isNative } from './architecture.ts'
import { busyboxRecipe } from './busybox.ts'
import { type Asset, type AssetSource, assetHome, readAsset } from './cache.ts'
import { helmRecipe, linearizableRecipe, metricsServerRecipe, probeRecipe } from './catalog.ts'
import { findDamage, type LookOptions } from './damage.ts'
import { binRecipe, imagesRecipe, type Made, templateRecipe } from './derived.ts'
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
  /** What is wrong with the asset. It is made again the next time it is needed. */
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
 * Lists every asset of a Kubernetes version, whether or not it is in the cache. It makes and removes nothing, but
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
      ...(await lookInto(asset, { all, linked: recipe?.linked ?? false })),
      source: asset?.source,
      bytes: asset?.bytes,
      path: recipe && assetHome(cache, assetId(recipe)),
    })
  }
  return listed
}

/** Only root can read parts of containerd's folder. Without sudo, the other lines are still useful. */
async function lookInto(
  asset: Asset | undefined,
  options: LookOptions,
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
  const seen: ObservedAsset[] = []
  const look = async (recipe: Recipe): Promise<Asset | undefined> => {
    const id = assetId(recipe)
    const asset = await readAsset(cache, id)
    seen.push({ name: id.name, version: id.version, recipe, ...(asset ? { asset } : {}) })
    return asset
  }
  const absent = (name: string): undefined => void seen.push({ name, version: versions.kubernetes })

  if (isLocal) await look(machineRootRecipe)
  const made: Record<string, Asset> = {}
  const recipes = Object.values(leafRecipes(versions))
  for (const recipe of recipes) {
    const asset = await look(recipe)
    if (asset) made[recipe.name] = asset
  }
  const complete = recipes.every((recipe) => made[recipe.name])
  const metricsServer = await look(metricsServerRecipe(versions))
  if (metricsServer) made[metricsServer.name] = metricsServer
  await look(probeRecipe(versions.architecture))
  if (isLocal) await look(busyboxRecipe())
  // Only clusters with charts need it, so it is never missing.
  for (const optional of [helmRecipe(), linearizableRecipe()])
    if (await readAsset(cache, assetId(optional))) await look(optional)
  const images = complete ? await look(imagesRecipe(versions, made as Made)) : absent('images')
  const bin = complete ? await look(binRecipe(versions, made as Made)) : absent('bin')
  if (!isLocal) return seen
  if (images && bin) await look(templateRecipe(versions, images, bin))
  else absent('containerd-template')
  return seen
}

/**
 * Returns the assets that a cluster's machines still need, and the official sites that have the ones we would
 * otherwise build with Go. Optional images are left out. Changes nothing.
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
