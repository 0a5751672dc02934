import { join } from 'node:path'
import type { Architecture } from '../assets/architecture.ts'
import { sha256OfFile } from '../assets/manifest.ts'
import type { AssetContext } from '../assets/recipe.ts'
import type { AssetOptions } from '../assets/resolve.ts'
import { componentVersions, machineNode } from '../assets/versions.ts'
import type { Software } from '../control-plane/kubeadm/connect/software.ts'

const lastWithEtcd36 = '1.36.0'

type Where = Pick<AssetOptions, 'cache' | 'report' | 'stop' | 'sites'>

/** What machines on AWS and on hosts get from this computer. Each file is made once, when it is first asked for. */
export function remoteSoftware(where: Where): Software<Architecture> {
  const context = async (): Promise<AssetContext> =>
    (await import('../assets/resolve.ts')).assetContext(where)
  const balancers = () => import('./gateway-archive.ts')
  const assets = remembered(async (architecture: Architecture, kubernetesVersion: string) => {
    const { resolvePortableAssets } = await import('../assets/resolve.ts')
    return resolvePortableAssets({ ...where, architecture, kubernetesVersion })
  })
  const node = remembered(async (arch: Architecture) => {
    const [{ obtain }, { nodeRecipe }] = await Promise.all([
      import('../assets/recipe.ts'),
      import('../assets/node.ts'),
    ])
    return join((await obtain(nodeRecipe(arch), await context())).dir, 'node')
  })
  return {
    assets,
    haproxy: remembered(async (arch: Architecture) =>
      (await balancers()).haproxyArchive(arch, await context()),
    ),
    gateway: remembered(async (arch: Architecture) =>
      (await balancers()).gatewayArchive(arch, await context()),
    ),
    programs: remembered(async (arch: Architecture, kubernetesVersion: string) => {
      const { machineArchive } = await import('./machine-archive.ts')
      const path = await machineArchive(await assets(arch, kubernetesVersion), where.cache)
      return { path, sha256: await sha256OfFile(path) }
    }),
    node: async (arch) => ({ sha256: machineNode.sha256[arch], path: () => node(arch) }),
    etcdutl: remembered(async (arch: Architecture) => {
      const [{ obtain }, { etcdRecipe }] = await Promise.all([
        import('../assets/recipe.ts'),
        import('../assets/catalog.ts'),
      ])
      return join(
        (await obtain(etcdRecipe(componentVersions(lastWithEtcd36, arch)), await context())).dir,
        'etcdutl',
      )
    }),
  }
}

/** Several hosts ask for the same file at the same time. */
function remembered<Key extends string[], T>(make: (...key: Key) => Promise<T>): (...key: Key) => Promise<T> {
  const made = new Map<string, Promise<T>>()
  return (...key) => {
    const found = made.get(key.join(' ')) ?? make(...key)
    made.set(key.join(' '), found)
    return found
  }
}
