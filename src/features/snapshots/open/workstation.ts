import events from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { etcdRecipe, kubernetesRecipe } from '../../../assets/catalog.ts'
import { obtain, type Recipe } from '../../../assets/recipe.ts'
import { assetContext } from '../../../assets/resolve.ts'
import { componentVersions } from '../../../assets/versions.ts'
import { kubernetes } from '../../../base/constants.ts'
import { localHost } from '../../../base/exec/local.ts'
import { runProcess } from '../../../base/exec/run.ts'
import { once } from '../../../base/once.ts'
import type { Operation } from '../../../operations/operation.ts'
import type { Ports } from './flags.ts'
import { runs, startProcess } from './folder.ts'
import type { ScratchHost } from './scratch-host.ts'

const restoreTimeoutMs = 10 * 60_000

/** Runs the servers from Holdfast's assets, as the current user. Requires Linux. */
export function onWorkstation({ home, report, stop }: Operation, folder: string): ScratchHost {
  const context = once(() => assetContext({ cache: home.cache, report, stop }))
  const programIn = async (recipe: Recipe, name: string): Promise<string> =>
    join((await obtain(recipe, await context())).dir, name)
  // The newest etcd can restore snapshots from older versions.
  const etcd = etcdRecipe(componentVersions(kubernetes.defaultVersion))
  return {
    master: undefined,
    host: localHost(),
    folder,
    async restore(file) {
      const words = ['snapshot', 'restore', file, `--data-dir=${join(folder, 'etcd')}`]
      const options = { timeoutMs: restoreTimeoutMs, stop, env: {} }
      const { exitCode, stderr } = await runProcess(await programIn(etcd, 'etcdutl'), words, options)
      return exitCode === 0 ? undefined : stderr
    },
    freePorts,
    kubernetesVersions: async () => kubernetes.supportedVersions,
    startEtcd: async (flags) => startProcess(folder, 'etcd', [await programIn(etcd, 'etcd'), ...flags]),
    async startApiserver(flags, version) {
      const program = await programIn(kubernetesRecipe(componentVersions(version)), 'kube-apiserver')
      await startProcess(folder, 'apiserver', [program, ...flags])
    },
    runs: (server) => runs(folder, server),
    forward: async (ports) => ({ ...ports, close() {} }),
  }
}

export async function freePorts(): Promise<Ports> {
  const servers = [createServer(), createServer()].map((server) => server.listen(0, '127.0.0.1'))
  await Promise.all(servers.map((server) => events.once(server, 'listening')))
  const [etcdPort = 0, apiPort = 0] = servers.map((server) => (server.address() as AddressInfo).port)
  await Promise.all(servers.map((server) => events.once(server.close(), 'close')))
  return { etcdPort, apiPort }
}
