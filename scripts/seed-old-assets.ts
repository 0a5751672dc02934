/**
 * `seed-old-assets.ts RELEASE CACHE SHARED_CACHE KUBERNETES_VERSION`: fills the cache of an old release. What it would
 * compile for 20 minutes is linked from today's assets, under the keys that its own recipes have. It makes the rest itself.
 */
import { existsSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { execa } from 'execa'

interface Recipe {
  name: string
}

const [release = '', cache = '', sharedCache = '', kubernetesVersion = ''] = process.argv.slice(2)
const load = (name: string) => import(join(release, 'src', 'assets', `${name}.ts`))
const [
  { assetHome, publishAsset },
  { metricsServerRecipe },
  { assetId },
  { leafRecipes, resolveAssets },
  versions,
] = await Promise.all([load('cache'), load('catalog'), load('recipe'), load('resolve'), load('versions')])

/** Made without Go, in a minute or two. */
const quick = ['machine-root', 'pause', 'node']

let listed: Promise<{ name: string; path?: string }[]> | undefined

async function listToday(): Promise<{ name: string; path?: string }[]> {
  const holdfast = join(import.meta.dirname, '..', 'holdfast')
  const assets = (...words: string[]) =>
    execa(holdfast, ['assets', ...words, '--kubernetes-version', kubernetesVersion], {
      env: { HOLDFAST_CACHE: sharedCache },
    })
  await assets('fetch')
  return JSON.parse((await assets('list', '--output', 'json')).stdout)
}

async function linkToday({ name }: Recipe, folder: string): Promise<'built'> {
  listed ??= listToday()
  const path = (await listed).find((asset) => asset.name === name)?.path
  if (path === undefined) throw new Error(`Today's release has no asset ${name}`)
  await execa('cp', ['--recursive', '--link', '--dereference', `${join(path, 'files')}/.`, folder])
  return 'built'
}

const components = versions.componentVersions(kubernetesVersion)
const recipes: Recipe[] = Object.values(leafRecipes(components))
if (metricsServerRecipe) recipes.push(metricsServerRecipe(components))
for (const recipe of recipes) {
  const id = assetId(recipe)
  const [own, shared] = [assetHome(cache, id), assetHome(sharedCache, id)]
  if (existsSync(own)) continue
  if (existsSync(shared)) {
    await mkdir(dirname(own), { recursive: true })
    await execa('cp', ['--archive', '--link', shared, own])
  } else if (!quick.includes(recipe.name))
    await publishAsset(cache, id, (folder: string) => linkToday(recipe, folder))
}
await resolveAssets({ kubernetesVersion, cache, report: () => {}, sites: false })
