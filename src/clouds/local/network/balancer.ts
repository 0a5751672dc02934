import { mkdir, readFile, rm } from 'node:fs/promises'
import { setPriority } from 'node:os'
import { join } from 'node:path'
import { ports } from '../../../base/constants.ts'
import { HoldfastError, messageOf, tryCall } from '../../../base/errors.ts'
import { isRunning, killProcess, type ProcessIdentity, spawnDetached } from '../../../base/exec/process.ts'
import { writeDurably } from '../../../base/system/files.ts'
import type { Home } from '../../../base/system/home.ts'
import { withHostLock } from '../../../base/system/host-lock.ts'
import { until } from '../../../base/until.ts'
import type { EndpointTarget } from '../../../core/inventory.ts'
import { closeDeadSessionsAt } from '../../../kube/balancer/dead-sessions.ts'
import { command, type SlotState, setServer, slotStates } from '../../../kube/balancer/haproxy-admin.ts'
import {
  assignSlots,
  type BalancerTarget,
  renderHaproxy,
  type SlotTable,
  slots,
  unprivilegedId,
} from '../../../kube/balancer/render.ts'
import { localPaths, readClusterRecord } from '../records/records.ts'
import type { LocalCluster } from '../types.ts'
import { applyTargets, drainTimeoutMs, readSlots, untilIdle } from './balancer-targets.ts'
import { haproxiesIn } from './haproxy-processes.ts'
import { ensureHaproxyRoot, haproxyBinary } from './haproxy-root.ts'

const startTimeoutMs = 20_000
const adminSocket = '/run/admin.sock'
/**
 * Each check is a TLS handshake, and they add up to much of an idle cluster's CPU time. They only have to detect an
 * apiserver that hangs: the daemon removes dead machines, and failed connections mark a server down.
 */
const checkIntervalsMs = { up: 1_000 }

interface BalancerServer extends BalancerTarget, Omit<SlotState, 'address'> {}

interface BalancerState {
  process: ProcessIdentity
  /** Names of the targets that get connections once they are ready. */
  targets: string[]
  servers: BalancerServer[]
}

function foldersOf(home: Home, cluster: Pick<LocalCluster, 'name'>) {
  const dir = join(localPaths(home).cluster(cluster.name), 'balancer')
  const root = join(dir, 'root')
  return {
    dir,
    lock: `${dir}.lock`,
    root,
    config: join(root, 'etc/haproxy.cfg'),
    slots: join(dir, 'slots.json'),
    log: join(dir, 'haproxy.log'),
    socket: join(root, adminSocket),
  }
}

/**
 * Starts the load balancer on the cluster's endpoint with these targets, unless it is already running. It has its own
 * chroot and session, and outlives this process. One that another Holdfast release started with a different
 * configuration is replaced. Idempotent.
 * @throws HoldfastError `endpoint-missing`, `haproxy-missing`, `balancer-not-started`, `balancer-not-stopped`
 */
export async function ensureBalancer(
  home: Home,
  cluster: LocalCluster,
  targets: readonly BalancerTarget[],
): Promise<void> {
  const folders = foldersOf(home, cluster)
  const { endpoint } = cluster
  if (!endpoint) throw new HoldfastError('endpoint-missing', `Cluster ${cluster.name} has no endpoint yet`)
  await withHostLock(folders.lock, {}, async () => {
    const running = await findBalancer(folders.root)
    const config = (slots: SlotTable) =>
      renderHaproxy({
        endpoint,
        apiserverPort: ports.apiserver,
        slots,
        checkIntervalsMs,
        adminSocket,
        uid: unprivilegedId,
        gid: unprivilegedId,
      })
    if (running) {
      const before = await readFile(folders.config, 'utf8').catch(() => '')
      if (withoutServers(before) === withoutServers(config({}))) return applyTargets(folders, targets)
      // Another version of Holdfast started it without this backend, and backends cannot be added while it runs.
      await killBalancer(cluster, running)
    }
    await mkdir(folders.dir, { recursive: true, mode: 0o700 })
    await ensureHaproxyRoot(folders.root, home.cache)
    const table = assignSlots(await readSlots(folders.slots), targets)
    await writeDurably(folders.slots, JSON.stringify(table))
    await writeDurably(folders.config, config(table))
    await rm(folders.socket, { force: true })
    const started = await spawnDetached({
      name: `${home.prefix}-${cluster.index}-balancer`,
      command: ['chroot', folders.root, haproxyBinary, '-db', '-f', '/etc/haproxy.cfg'],
      logFile: folders.log,
    })
    // Without systemd, it has no scope whose CPU weight matches that of the machines.
    tryCall(() => setPriority(started.pid, -6))
    await untilResponding(started, folders)
  })
}

/** An earlier release's health check and balancing still work, so they do not justify dropping every connection. */
const withoutServers = (config: string): string =>
  config.replaceAll(/^ {2}(server|default-server|balance|http-check send) .*\n/gm, '')

async function untilResponding(
  started: ProcessIdentity,
  folders: ReturnType<typeof foldersOf>,
): Promise<void> {
  let last = 'no admin socket'
  const end = await until(
    async () => {
      if (!(await isRunning(started))) return 'ended' as const
      return slotStates(folders.socket).then(
        () => 'answers' as const,
        (error: unknown) => {
          last = messageOf(error)
          return undefined
        },
      )
    },
    { timeoutMs: startTimeoutMs, everyMs: 20 },
  )
  if (end === 'answers') return
  await killProcess(started)
  const log = (await readFile(folders.log, 'utf8').catch(() => '')).trim().slice(-1000)
  throw new HoldfastError(
    'balancer-not-started',
    `HAProxy did not start: ${end === 'ended' ? 'it exited' : last}\n${log}`,
    {
      remedy: `See ${folders.log}. Check whether another process is listening on the endpoint's address and port.`,
    },
  )
}

/**
 * Sets the list of targets without a reload; connections through remaining targets continue. A new target gets
 * connections after its checks have passed. A removed one is drained for a second first.
 * @throws HoldfastError `balancer-not-running`
 */
export async function setTargets(
  home: Home,
  cluster: LocalCluster,
  targets: readonly BalancerTarget[],
): Promise<void> {
  const folders = foldersOf(home, cluster)
  await withHostLock(folders.lock, {}, async () => {
    await runningIn(folders.root, cluster)
    await applyTargets(folders, targets)
  })
}

/**
 * Stops new connections to this target. Returns the number of connections left, when there are none or after
 * `timeoutMs`. Call `setTargets` with the target to bring it back.
 */
export async function drainTarget(
  home: Home,
  cluster: LocalCluster,
  name: string,
  timeoutMs = drainTimeoutMs,
): Promise<number> {
  const folders = foldersOf(home, cluster)
  await runningIn(folders.root, cluster)
  const table = await readSlots(folders.slots)
  const slot = slots.find((each) => table[each]?.name === name)
  if (!slot) return 0
  await command(folders.socket, setServer(slot, 'state drain'))
  return untilIdle(folders.socket, [slot], timeoutMs)
}

/** @throws if the load balancer is not running */
export const closeDeadSessions = (home: Home, cluster: LocalCluster): Promise<void> =>
  closeDeadSessionsAt(foldersOf(home, cluster).socket)

/** undefined if it is not running. */
export async function balancerState(home: Home, cluster: LocalCluster): Promise<BalancerState | undefined> {
  const folders = foldersOf(home, cluster)
  const process = await findBalancer(folders.root)
  if (!process) return undefined
  const table = await readSlots(folders.slots)
  const servers = (await slotStates(folders.socket)).flatMap((state): BalancerServer[] => {
    const target = table[state.slot]
    return target && target.address === state.address && state.state !== 'maint'
      ? [{ ...state, ...target }]
      : []
  })
  return {
    process,
    targets: servers.filter(({ state }) => state !== 'drain').map(({ name }) => name),
    servers,
  }
}

/** Stops the load balancer and removes its directory. Idempotent. */
export async function stopBalancer(home: Home, cluster: LocalCluster): Promise<void> {
  const folders = foldersOf(home, cluster)
  await withHostLock(folders.lock, {}, async () => {
    const running = await findBalancer(folders.root)
    if (running) await killBalancer(cluster, running)
    await rm(folders.dir, { recursive: true, force: true })
  })
}

async function killBalancer(cluster: Pick<LocalCluster, 'name'>, running: ProcessIdentity): Promise<void> {
  if (await killProcess(running)) return
  throw new HoldfastError(
    'balancer-not-stopped',
    `HAProxy for ${cluster.name} (process ${running.pid}) did not exit`,
  )
}

async function runningIn(root: string, cluster: Pick<LocalCluster, 'name'>): Promise<ProcessIdentity> {
  const running = await findBalancer(root)
  if (running) return running
  throw new HoldfastError('balancer-not-running', `The load balancer for ${cluster.name} is not running`, {
    remedy: 'The local cloud restarts it within seconds.',
  })
}

const findBalancer = async (root: string): Promise<ProcessIdentity | undefined> =>
  (await haproxiesIn(root))[0]

/** The local load balancer's view of each master; empty if it is not running. */
export async function localEndpointTargets(home: Home, cluster: string): Promise<EndpointTarget[]> {
  const record = await readClusterRecord(home, cluster)
  if (!record) return []
  const state = await balancerState(home, record)
  return (state?.servers ?? []).map((server) => ({ name: server.name, up: server.state === 'up' }))
}
