import { join } from 'node:path'
import { helmRecipe } from '../../assets/catalog.ts'
import { obtain } from '../../assets/recipe.ts'
import { assetContext } from '../../assets/resolve.ts'
import { credentialsFolder } from '../../state/pki/credentials.ts'
import { renderKubeconfig } from '../../state/pki/kubeconfig.ts'
import { adminEntry } from '../access/admin-entry.ts'
import { pastProxy } from '../access/proxy.ts'
import type { Cluster, Operation } from '../operation.ts'
import type { HelmPlace } from './helm.ts'

/** @param folder its name. The holder of the operation lock uses `helm`; a plan needs one of its own. */
export async function helmPlace(operation: Operation, cluster: Cluster, folder: string): Promise<HelmPlace> {
  const entry = await adminEntry(cluster)
  return {
    binary: () => helmBinary(operation),
    folder: join(credentialsFolder(operation.home, cluster.name), folder),
    // The tunnel is in the kubeconfig, so that charts are still downloaded through the user's own proxy.
    kubeconfig: renderKubeconfig({ ...entry, proxyUrl: entry.proxy }),
    env: entry.proxy ? {} : pastProxy(process.env, entry.server),
    stop: operation.stop,
  }
}

/** Downloads or builds Helm the first time. */
export async function helmBinary({ home, report, stop }: Operation): Promise<string> {
  const { dir } = await obtain(helmRecipe(), await assetContext({ cache: home.cache, report, stop }))
  return join(dir, 'helm')
}
