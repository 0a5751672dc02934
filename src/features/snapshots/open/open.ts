import { mkdir } from 'node:fs/promises'
import { type AddressInfo, createServer } from 'node:net'
import { hostname } from 'node:os'
import { basename, extname, join } from 'node:path'
import { etcdRecipe, kubernetesRecipe } from '../../../assets/catalog.ts'
import { obtain, type Recipe } from '../../../assets/recipe.ts'
import { assetContext } from '../../../assets/resolve.ts'
import { componentVersions } from '../../../assets/versions.ts'
import { kubernetes } from '../../../base/constants.ts'
import { sha256Of } from '../../../base/digest.ts'
import { asStep, warn } from '../../../base/events.ts'
import { localHost } from '../../../base/exec/local.ts'
import { runProcess } from '../../../base/exec/run.ts'
import { once } from '../../../base/once.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import { etcdClient } from '../../../kube/etcd/client.ts'
import type { KeyValues } from '../../../kube/etcd/key-values.ts'
import type { Operation } from '../../../operations/operation.ts'
import type { Snapshot } from '../snapshot.ts'
import type { Master } from './choose-master.ts'
import type { Ports } from './flags.ts'
import {
  apiOf,
  closeBroken,
  closeFolder,
  etcdConnection,
  idleMs,
  markUsed,
  ownFolders,
  readServed,
  recordServed,
  renewLeases,
  runs,
  type Served,
  servers,
  startProcess,
  withOpenLock,
} from './folder.ts'
import { onMaster } from './master.ts'
import { withPrefix } from './read-etcd.ts'
import type { ScratchHost } from './scratch-host.ts'
import { serve } from './serve.ts'

/** A snapshot, served read-only by a scratch etcd and apiserver. */
export interface OpenSnapshot extends Pick<Snapshot, 'recreated' | 'findDeleted'> {
  api: KubeApi
  /** Objects are read under `/registry`, whatever the snapshot's prefix is. */
  etcd: KeyValues
  /** Contains the file `kubeconfig`, whose credentials are valid at `api.server`. */
  folder: string
  /** The version of the scratch apiserver. */
  kubernetesVersion: string
  /** Closes this command's connections. The servers keep running for a few minutes. */
  release(): void
}

const inUseEveryMs = idleMs / 10

/**
 * @param master runs the servers instead of this workstation
 * @throws HoldfastError `snapshot-unusable`, `snapshot-not-opened`
 */
export async function openSnapshot(
  operation: Operation,
  snapshot: Snapshot,
  master: Master | undefined,
): Promise<OpenSnapshot> {
  const parent = join(operation.home.dir, 'open')
  // Other users may open the same snapshot on this master, and so may root in this home directory.
  const facts = [snapshot.identity, snapshot.encryption, master?.id, hostname(), parent, process.geteuid?.()]
  const id = sha256Of(JSON.stringify(facts)).slice(0, 16)
  const folder = join(parent, `${snapshot.cluster ?? ''}_${id}`)
  const scratch = master ? await onMaster(master.cloud, master.id, id) : onWorkstation(operation, folder)
  await mkdir(parent, { recursive: true, mode: 0o700 })
  const keepOpen = (): Promise<unknown> => Promise.allSettled([markUsed(folder), scratch.timer?.reset()])
  const inUse = setInterval(keepOpen, inUseEveryMs).unref()
  const served = await withOpenLock(parent, async () => {
    await closeBroken(parent)
    await keepOpen()
    const found = await readServed(folder)
    const isUp = found && (await Promise.all(servers.map(scratch.runs))).every(Boolean)
    return isUp ? found : openAnew(operation, scratch, snapshot, folder)
  }).catch((error: unknown) => {
    clearInterval(inUse)
    throw error
  })
  if (served.unserved?.length)
    warn(
      operation.report,
      `These OpenShift resources cannot be read, compared or restored: ${served.unserved.join(', ')}.`,
    )
  const forwarded = await scratch.forward(served)
  // The keeper cannot reach the servers on a master.
  if (master) await renewLeases(folder, forwarded).catch(() => {})
  const api = await apiOf(folder, forwarded)
  const etcd = etcdClient(await etcdConnection(folder, forwarded))
  return {
    api,
    etcd: served.prefix ? withPrefix(etcd, served.prefix) : etcd,
    folder,
    recreated: snapshot.recreated,
    findDeleted: snapshot.findDeleted,
    kubernetesVersion: served.kubernetesVersion,
    release() {
      clearInterval(inUse)
      api.close()
      etcd.close()
      forwarded.close()
    },
  }
}

/** Stops the servers of a cluster's open backups, and deletes their decrypted copies. */
export async function closeSnapshots({ home }: Operation, cluster: string): Promise<void> {
  const parent = join(home.dir, 'open')
  for (const folder of await ownFolders(parent))
    if (basename(folder).startsWith(`${cluster}_`)) await withOpenLock(parent, () => closeFolder(folder))
}

/** The caller holds the lock. */
async function openAnew(
  { report, stop }: Operation,
  scratch: ScratchHost,
  snapshot: Snapshot,
  folder: string,
): Promise<Served> {
  const title = `Load ${snapshot.title}${scratch.master ? ` on ${scratch.master}` : ''}`
  const keeper = join(import.meta.dirname, `keeper${extname(import.meta.filename)}`)
  await closeFolder(folder)
  try {
    await mkdir(folder, { mode: 0o700 })
    // Start the keeper first, so that nothing is left behind if this command is killed.
    await startProcess(folder, 'keeper', [process.execPath, keeper, folder])
    const served = await asStep(report, 'open', title, () => serve(scratch, snapshot, folder, stop))
    await recordServed(folder, served)
    return served
  } catch (error) {
    await closeFolder(folder)
    await scratch.timer?.expire().catch(() => {})
    throw error
  }
}

import events from 'node:events'

const restoreTimeoutMs = 10 * 60_000

/** Runs the servers from Holdfast's assets, as the current user. Requires Linux. */
function onWorkstation({ home, report, stop }: Operation, folder: string): ScratchHost {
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
