import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import packageJson from '../../../package.json' with { type: 'json' }
import type { InstanceProvider } from '../../../src/agent/instance-provider.ts'
import type { MachineAssets } from '../../../src/assets/machine-assets.ts'
import type { Home } from '../../../src/base/system/home.ts'
import { operatorApi } from '../../../src/clouds/local/api/operator.ts'
import { serveSocket } from '../../../src/clouds/local/api/server.ts'
import { type LocalCloud, openLocalCloud } from '../../../src/clouds/local/cloud.ts'
import type { LocalActions } from '../../../src/clouds/local/daemon/actions.ts'
import { createDaemon, type Daemon } from '../../../src/clouds/local/daemon/daemon.ts'
import { localInstanceProvider } from '../../../src/clouds/local/instance-provider.ts'
import { localPaths, makePrivateFolder } from '../../../src/clouds/local/records/records.ts'
import type { CloudStep } from '../../../src/core/steps.ts'
import { openStore } from '../../../src/state/store/open.ts'
import type { StateStore } from '../../../src/state/store/store.ts'
import { imagineWorld, type World } from './world.ts'

/** A home in a temporary folder, an imagined host, and daemons on it that can be killed and started. */
export interface Bench {
  home: Home
  world: World
  cloud: LocalCloud
  reports: string[]
  /** Starts a daemon and serves its operator API. */
  start(options?: {
    actions?: LocalActions
    openStore?: (url: string) => Promise<StateStore>
  }): Promise<Daemon>
  /** Like `kill -9`: it stops at once and cleans up nothing. */
  kill(): Promise<void>
  surroundings(machineId: string): InstanceProvider
  /** Tests can advance time, and set the host's clock forward or back. */
  clock: { now: number; setBy: number }
  close(): Promise<void>
}

export function setUpBench(): Bench {
  // In memory where possible: every record is synced, which a busy disk makes slow.
  const dir = mkdtempSync(join(existsSync('/dev/shm') ? '/dev/shm' : tmpdir(), 'hf-cloud-'))
  const home: Home = { dir, cache: join(dir, 'cache'), prefix: 'hf-000000', storeUrl: `file://${dir}/store` }
  const world = imagineWorld()
  const paths = localPaths(home)
  const reports: string[] = []
  const began = performance.now()
  const clock = { now: Date.parse('2030-01-01T00:00:00Z'), setBy: 0 }
  let stopServing: (() => Promise<void>)[] = []
  const bench: Bench = {
    home,
    world,
    reports,
    clock,
    cloud: openLocalCloud({ home, storeUrl: home.storeUrl, assets: async () => assetsIn(dir) }),
    async start(options = {}) {
      await makePrivateFolder(paths.root)
      const daemon = createDaemon({
        home,
        actions: options.actions ?? world.actions(),
        openStore: options.openStore ?? openStore,
        report: (event) => {
          if (event.type === 'note' || event.type === 'warning') reports.push(event.message)
        },
        now: () => clock.now + clock.setBy,
        // It also runs on its own, so that failed actions are retried.
        monotonicNow: () => clock.now + performance.now() - began,
        pollMs: 5,
      })
      stopServing.push(() => daemon.stop())
      await daemon.start()
      const handler = operatorApi({ daemon, version: packageJson.version, stop: () => false, used: () => {} })
      const socket = await serveSocket(paths.root, paths.socketName, handler)
      stopServing.push(() => socket.close())
      return daemon
    },
    async kill() {
      for (const stop of stopServing.reverse()) await stop()
      stopServing = []
    },
    surroundings: (machineId) => {
      const cluster = world.machines.get(machineId)?.cluster ?? 'c'
      const socketPath = join(paths.machineSocketDir(cluster, machineId), paths.socketName)
      return localInstanceProvider({ socketPath, connectTimeoutMs: 500, answerTimeoutMs: 2_000 })
    },
    async close() {
      await bench.kill()
      rmSync(dir, { recursive: true, force: true })
    },
  }
  return bench
}

export const assetsIn = (dir: string): MachineAssets => ({
  machineRoot: dir,
  binDir: dir,
  cniDir: dir,
  containerdTemplate: dir,
  imagesDir: dir,
  nodeBinary: dir,
  agentBundle: dir,
  agentSha256: 'none',
})

type WithoutWhere<T> = T extends unknown ? Omit<T, 'where' | 'reason'> : never

/** A step without its words for people. */
export const step = (change: WithoutWhere<CloudStep>): CloudStep =>
  ({ where: 'here', reason: 'a test asks for it', ...change }) as CloudStep

export const network = step({ action: 'create-network', egress: 'none' })
export const endpoint = step({ action: 'create-endpoint', port: 6443 })

/** Masters sit in the seat that is called as their zone. */
export const group = (
  name: string,
  role: 'master' | 'node',
  zones: string[],
  size: number,
  kubernetesVersion = '1.36.3',
): CloudStep => {
  const userData = {
    ...{ cluster: 'c', group: name, role, kubernetesVersion, agentSha256: 'none' },
    settings: { nodeLabels: {}, taints: [] },
  }
  const seat = role === 'master' ? { seat: zones.join() } : {}
  return step({
    action: 'set-group',
    group: { name, role, zones, size },
    userData: { ...userData, ...seat },
  })
}

export const volume = (seat: string, etcd: 'main' | 'events', zone: string): CloudStep =>
  step({ action: 'create-volume', volume: { seat, etcd, zone, sizeGib: 1 } })

/** Asks again until it holds; at most six seconds. */
export async function until(what: string, holds: () => boolean | Promise<boolean>): Promise<void> {
  const end = Date.now() + 6_000
  while (!(await holds())) {
    if (Date.now() > end) throw new Error(`not within 6 s: ${what}`)
    await new Promise((resolve) => setTimeout(resolve, 2))
  }
}
