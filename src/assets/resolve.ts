import { join } from 'node:path'
import { HoldfastError, messageOf } from '../common/errors.ts'
import type { Report } from '../common/events.ts'
import { type Asset, readAsset } from './cache.ts'
import {
  binRecipe,
  cniRecipe,
  containerdRecipe,
  corednsRecipe,
  etcdRecipe,
  imagesRecipe,
  kubernetesRecipe,
  type Made,
  metricsServerRecipe,
  pauseRecipe,
  probeRecipe,
  runcRecipe,
  templateRecipe,
} from './catalog.ts'
import { imageReferences } from './images.ts'
import type { MachineAssets } from './machine-assets.ts'
import { machineRootRecipe, outdatedDays } from './machine-root.ts'
import { type OfficialSites, officialSites, reachableSites } from './official.ts'
import { type AssetContext, assetId, obtain, type Recipe } from './recipe.ts'
import { type ComponentVersions, componentVersions } from './versions.ts'

export interface AssetOptions {
  /** With or without a leading `v`. */
  kubernetesVersion: string
  /** `Home.cache`. */
  cache: string
  report: Report
  /** Stops the work; see `AssetContext`. */
  stop?: AbortSignal
  /** A file made by `bundleAssets`. */
  bundle?: string
  /** Default: this process's environment. Proxies, Go's settings and HOLDFAST_DEBIAN_MIRROR are read from it. */
  env?: NodeJS.ProcessEnv
  /** Other base URLs for the official sites; false never uses them. */
  sites?: OfficialSites | false
  /** See `AssetContext.verify`. */
  verify?: boolean
}

/** Everything a cluster's machines are made from, except the agent's bundle. */
export interface ResolvedAssets extends Omit<MachineAssets, 'agentBundle' | 'agentSha256'> {
  versions: ComponentVersions
  kubectl: string
  /** The images that every machine starts with: reference and OCI archive. */
  images: { reference: string; archive: string }[]
}

/** The major Node version that the agent needs. */
const leastNodeMajor = 24

/**
 * Returns everything a machine with this Kubernetes version needs, from the cache or newly made; `obtain` describes
 * the order of sources. With a full cache it takes about 60 ms, mostly to check the times of the machine root's 7,000
 * files. Needs root if the machine root or the images are missing.
 */
export async function resolveAssets(options: AssetOptions): Promise<ResolvedAssets> {
  const versions = componentVersions(options.kubernetesVersion)
  const nodeBinary = checkedNode()
  const context = await assetContext(options)
  const leaves = await obtainLeaves(versions, context)
  const made = { ...leaves, ...(await obtainMetricsServer(versions, context, leaves.kubernetes)) }
  const images = await obtain(imagesRecipe(versions, made), context)
  const bin = await obtain(binRecipe(versions, made), context)
  const template = await obtain(templateRecipe(versions, images, bin), context)
  const days = await outdatedDays(made['machine-root'].dir)
  if (days !== undefined) {
    const message = `The Debian packages of the machines are ${days} days old and lack security updates. Run \`holdfast assets fetch\`: machines created after that get the updates.`
    options.report({ type: 'warning', message })
  }
  return {
    versions,
    machineRoot: made['machine-root'].dir,
    binDir: bin.dir,
    cniDir: made.cni.dir,
    containerdTemplate: template.dir,
    imagesDir: images.dir,
    nodeBinary,
    kubectl: join(bin.dir, 'kubectl'),
    images: Object.entries(imageReferences(versions)).map(([name, reference]) => ({
      reference,
      archive: join(images.dir, `${name}.tar`),
    })),
  }
}

export async function assetContext(options: AssetOptions): Promise<AssetContext> {
  const env = options.env ?? process.env
  const sites = options.sites ?? officialSites
  let reachable: Promise<Partial<OfficialSites>> | undefined
  // Few commands use a bundle, so its reader is loaded only when needed.
  const bundle = options.bundle
    ? await (await import('./bundle-file.ts')).openBundle(options.bundle)
    : undefined
  return {
    cache: options.cache,
    report: options.report,
    stop: options.stop,
    env,
    verify: options.verify ?? false,
    ...(bundle ? { bundle } : {}),
    sites: () => {
      reachable ??= sites === false ? Promise.resolve({}) : reachableSites(sites, env)
      return reachable
    },
  }
}

/** Recipes that need no other asset. */
export const leafRecipes = (versions: ComponentVersions) => ({
  'machine-root': machineRootRecipe,
  pause: pauseRecipe(versions),
  kubernetes: kubernetesRecipe(versions),
  etcd: etcdRecipe(versions),
  containerd: containerdRecipe(versions),
  runc: runcRecipe(versions),
  coredns: corednsRecipe(versions),
  cni: cniRecipe(versions),
})

export type Leaves = Record<keyof ReturnType<typeof leafRecipes>, Asset> & Made

export async function obtainLeaves(versions: ComponentVersions, context: AssetContext): Promise<Leaves> {
  const recipes = leafRecipes(versions)
  const get = (recipe: Recipe) => obtain(recipe, context)
  // Packages are downloaded while Go compiles. Compilers run one after another, because each of them uses every
  // processor.
  const root = get(recipes['machine-root'])
  const compiled = (async () => ({
    pause: await get(recipes.pause),
    kubernetes: await get(recipes.kubernetes),
    etcd: await get(recipes.etcd),
    containerd: await get(recipes.containerd),
    runc: await get(recipes.runc),
    coredns: await get(recipes.coredns),
    cni: await get(recipes.cni),
  }))()
  // Wait for both before reporting an error, so that nothing keeps running in the background.
  const [first, second] = await Promise.allSettled([root, compiled])
  if (first.status === 'rejected') throw first.reason
  if (second.status === 'rejected') throw second.reason
  return { ...second.value, 'machine-root': first.value }
}

/**
 * The image that tests and drills deploy. Returns undefined, with a warning, if it cannot be built. Clusters do not
 * need it, so creating a cluster does not build it.
 */
export const obtainProbe = (context: AssetContext): Promise<Asset | undefined> =>
  obtainIfBuilt(probeRecipe(), context, 'There is no probe image')

/**
 * For a cluster's metrics. If it cannot be built, the machines pull it.
 * @param kubernetes if this was downloaded, machines can pull the image too, and building it would take minutes
 */
export async function obtainMetricsServer(
  versions: ComponentVersions,
  context: AssetContext,
  kubernetes?: Pick<Asset, 'source'>,
): Promise<Made> {
  const recipe = metricsServerRecipe(versions)
  if (kubernetes?.source === 'official' && !(await readAsset(context.cache, assetId(recipe)))) return {}
  const without =
    'There is no metrics-server image: `kubectl top` and autoscaling work only if machines can pull it'
  const asset = await obtainIfBuilt(recipe, context, without)
  return asset ? { [asset.name]: asset } : {}
}

/** For images without an official release. If everything else was downloaded, an old Go is no reason to fail. */
async function obtainIfBuilt(
  recipe: Recipe,
  context: AssetContext,
  otherwise: string,
): Promise<Asset | undefined> {
  try {
    return await obtain(recipe, context)
  } catch (error) {
    const unbuilt = ['asset-command-missing', 'asset-command-failed']
    if (!(error instanceof HoldfastError) || !unbuilt.includes(error.code)) throw error
    context.report({ type: 'warning', message: `${otherwise}: ${messageOf(error)}` })
    return undefined
  }
}

function checkedNode(): string {
  if (Number.parseInt(process.versions.node, 10) >= leastNodeMajor) return process.execPath
  throw new HoldfastError('node-too-old', `This is Node ${process.versions.node} at ${process.execPath}.`, {
    remedy: `Start Holdfast with the \`holdfast\` script, which installs Node ${leastNodeMajor}.`,
  })
}
