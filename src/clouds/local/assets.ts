import type { MachineAssets } from '../../assets/machine-assets.ts'
import type { OnThisHost, OperatorContext } from '../cloud.ts'

/** See `OnThisHost.assets`. */
export function localAssets(
  { home, report, stop }: OperatorContext,
  agent: () => Promise<{ path: string; sha256: string }>,
): OnThisHost['assets'] {
  const assetsOf = new Map<string, { canPull: boolean; resolved: Promise<MachineAssets> }>()
  const resolve = async (kubernetesVersion: string, canPull: boolean): Promise<MachineAssets> => {
    const [{ resolveAssets }, { missingAssets }, { installMissing, packagesFor }] = await Promise.all([
      import('../../assets/resolve.ts'),
      import('../../assets/list.ts'),
      import('../../assets/host-packages.ts'),
    ])
    const { names } = await missingAssets({ kubernetesVersion, cache: home.cache })
    const wanted = packagesFor({ makesAssets: names.includes('machine-root') })
    await installMissing({ report, stop, wanted })
    const [resolved, bundle] = await Promise.all([
      resolveAssets({ kubernetesVersion, canPull, cache: home.cache, report, stop }),
      agent(),
    ])
    const { machineRoot, binDir, cniDir, containerdTemplate, imagesDir, nodeBinary } = resolved
    const folders = { machineRoot, binDir, cniDir, containerdTemplate, imagesDir, nodeBinary }
    return { ...folders, agentBundle: bundle.path, agentSha256: bundle.sha256 }
  }
  return (version: string, { canPull } = { canPull: true }): Promise<MachineAssets> => {
    const known = assetsOf.get(version)
    // Assets for machines that cannot pull also serve those that can.
    if (known && (canPull || !known.canPull)) return known.resolved
    const resolved = resolve(version, canPull)
    assetsOf.set(version, { canPull, resolved })
    return resolved
  }
}
