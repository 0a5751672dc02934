import { isNative } from './architecture.ts'
import { kubectlRecipe } from './catalog.ts'
import { installMissing, packagesFor } from './host-packages.ts'
import { obtain } from './recipe.ts'
import {
  type AssetOptions,
  assetContext,
  canMakeLocalAssets,
  obtainProbe,
  resolveAssets,
  resolvePortableAssets,
} from './resolve.ts'
import { componentVersions } from './versions.ts'

/**
 * Gets every asset that this process can, and verifies all files.
 * @returns whether that includes the local cloud's, which need Linux and root.
 */
export async function fetchAssets(given: AssetOptions): Promise<{ isComplete: boolean }> {
  const options = { ...given, verify: true }
  const { kubernetes, architecture: arch } = componentVersions(given.kubernetesVersion, given.architecture)
  const isComplete = canMakeLocalAssets(arch)
  if (isComplete) {
    const { report, stop, bundle } = options
    await installMissing({ report, stop, wanted: packagesFor({ makesAssets: !bundle }) })
  }
  await (isComplete ? resolveAssets : resolvePortableAssets)(options)
  const context = await assetContext(options)
  await obtainProbe(context, arch)
  // The machines' kubectl does not run here.
  if (!isNative(arch)) await obtain(kubectlRecipe(kubernetes), context)
  return { isComplete }
}
