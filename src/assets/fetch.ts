import { messageOf } from '../base/errors.ts'
import { warn } from '../base/events.ts'
import { type Architecture, isNative } from './architecture.ts'
import { obtainBusybox } from './busybox.ts'
import { readAsset } from './cache.ts'
import { helmRecipe, kubectlRecipe } from './catalog.ts'
import { hasApt, installMissing, missingPackages, packagesFor } from './host-packages.ts'
import { machineRootRecipe } from './machine-root.ts'
import { type AssetContext, assetId, obtain } from './recipe.ts'
import {
  type AssetOptions,
  assetContext,
  obtainProbe,
  resolveAssets,
  resolvePortableAssets,
} from './resolve.ts'
import { componentVersions } from './versions.ts'

/**
 * Whether this process can get the assets that only the local cloud needs. That requires root on Linux and a source
 * for the machine root. If a bundle omits the machine root, assume that there is no network to build it.
 */
export async function canGetLocalAssets(
  arch: Architecture,
  { cache, bundle, env }: AssetContext,
): Promise<boolean> {
  if (!isNative(arch) || process.getuid?.() !== 0) return false
  const root = assetId(machineRootRecipe)
  if (await readAsset(cache, root)) return true
  if (bundle) return bundle.assets.some(({ key }) => key === root.key)
  return (await hasApt(env)) || (await missingPackages(machineRootRecipe.tools, env)).length === 0
}

/**
 * Gets every asset that this process can, and verifies all files.
 * @returns whether the local cloud's assets are included.
 */
export async function fetchAssets(given: AssetOptions): Promise<{ isComplete: boolean }> {
  const options = { ...given, verify: true }
  const { kubernetes, architecture: arch } = componentVersions(given.kubernetesVersion, given.architecture)
  const context = await assetContext(options)
  const { report, stop, bundle } = context
  const isComplete = await canGetLocalAssets(arch, context)
  if (isComplete) await installMissing({ report, stop, wanted: packagesFor({ makesAssets: !bundle }) })
  await (isComplete ? resolveAssets : resolvePortableAssets)(options)
  await obtainProbe(context, arch)
  await obtainBusybox(context, arch)
  const helm = helmRecipe()
  if (given.withHelm || bundle?.assets.some(({ key }) => key === assetId(helm).key))
    await obtain(helm, context)
  // The machines' kubectl cannot run locally, and neither can one from a bundle created on another platform.
  if (!isNative(arch)) {
    await obtain(kubectlRecipe(kubernetes), context).catch((error: unknown) => {
      if (!bundle || stop?.aborted) throw error
      warn(report, `kubectl is unavailable for this workstation: ${messageOf(error)}`)
    })
  }
  return { isComplete }
}
