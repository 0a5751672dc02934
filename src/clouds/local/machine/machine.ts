import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { MachineAssets } from '../../../assets/machine-assets.ts'
import { HoldfastError, messageOf, tryCall } from '../../../base/errors.ts'
import { localHost } from '../../../base/exec/local.ts'
import {
  allPids,
  commandLine,
  hostHasSystemd,
  identityOf,
  isRunByRoot,
  isRunning,
  killProcess,
  type ProcessIdentity,
  readIfThere,
  spawnDetached,
} from '../../../base/exec/process.ts'
import type { Home } from '../../../base/system/home.ts'
import { withHostLock } from '../../../base/system/host-lock.ts'
import { until, untilClear } from '../../../base/until.ts'
import { readClusterRecord } from '../records/records.ts'
import type { LocalCluster, LocalMachine } from '../types.ts'
import { groupInside, processesInGroup, removeGroup, thawGroup } from './cgroup.ts'
import { machineFolders, prepareMachineFolder } from './folder.ts'
import { machineCommand, machineName, machineOfCommand } from './nspawn.ts'

export { machineName } from './nspawn.ts'

const bootTimeoutMs = 45_000
const killTimeoutMs = 10_000

/** A running machine according to the kernel. `process` is its nspawn process on the host. */
export interface FoundMachine {
  name: string
  cluster: string
  id: string
  process: ProcessIdentity
}

/**
 * Starts a machine, creating its directory on first boot and reusing it later. Returns as soon as its init process is
 * running and it is on the bridge. The machine outlives this process. Does nothing if it is already running.
 * @throws HoldfastError `network-missing`, `agent-checksum`, `machine-not-started`.
 */
export async function startMachine(
  home: Home,
  machine: LocalMachine,
  identity: object,
  assets: MachineAssets,
): Promise<ProcessIdentity> {
  const network = await networkOf(home, machine.cluster)
  const name = machineName(home, machine.id)
  const folders = machineFolders(home, machine.cluster, machine.id)
  return withHostLock(folders.lock, {}, async () => {
    const running = (await findMachines(home)).find((found) => found.name === name)
    let started = running?.process
    if (!started) {
      // An interrupted earlier start may have left something behind.
      await end(home, machine, saved(machine))
      await prepareMachineFolder(home, machine, network, identity, assets)
      const { command, env } = machineCommand(home, machine, folders, assets, hostHasSystemd())
      started = await spawnDetached({ name, command, logFile: folders.console, env })
    }
    try {
      await joinBridge(started, machine.device, network.device)
    } catch (error) {
      const last = (await readFile(folders.console, 'utf8').catch(() => '')).slice(-1500).trim()
      await killMachine(home, { ...machine, process: started }).catch(() => {})
      throw new HoldfastError(
        'machine-not-started',
        `Machine ${machine.id} did not start: ${messageOf(error)}${last ? `\n${last}` : ''}`,
        { remedy: `See ${folders.console}.`, cause: error },
      )
    }
    return started
  })
}

async function networkOf(home: Home, cluster: string): Promise<NonNullable<LocalCluster['network']>> {
  const network = (await readClusterRecord(home, cluster))?.network
  if (network) return network
  throw new HoldfastError('network-missing', `Cluster ${cluster} has no network on this host yet`, {
    remedy: 'Create the network before its machines.',
  })
}

const linkIsThere = (device: string): boolean => existsSync(`/sys/class/net/${device}`)

/** The host's end of the veth appears once nspawn has created the machine's namespaces. */
async function joinBridge(started: ProcessIdentity, device: string, bridge: string): Promise<void> {
  const first = await until(
    async () => {
      if (!(await isRunning(started))) throw new Error('systemd-nspawn exited')
      return linkIsThere(device) && (await initOf(started.pid))
    },
    { timeoutMs: bootTimeoutMs, everyMs: 10 },
  )
  if (!first) throw new Error(`timed out after ${bootTimeoutMs} ms waiting for init and device ${device}`)
  await localHost().run(['ip', 'link', 'set', device, 'master', bridge, 'up'])
}

/**
 * Connects a running machine to its network, in case `startMachine` was interrupted before it did.
 * @throws Error if the machine exited, or its link does not appear within the boot timeout.
 */
export async function joinNetwork(home: Home, machine: LocalMachine): Promise<void> {
  if (!machine.process) return
  const network = await networkOf(home, machine.cluster)
  await joinBridge(machine.process, machine.device, network.device)
}

export async function isAlive(machine: Pick<LocalMachine, 'process'>): Promise<boolean> {
  return isRunning(machine.process)
}

/** The host PID of the machine's init process; undefined if it is not running. */
export async function initPid(machine: Pick<LocalMachine, 'process'>): Promise<number | undefined> {
  return machine.process && (await isRunning(machine.process)) ? initOf(machine.process.pid) : undefined
}

async function initOf(nspawnPid: number): Promise<number | undefined> {
  for (const pid of await childrenOf(nspawnPid)) {
    const status = await readIfThere(`/proc/${pid}/status`).catch(() => '')
    const inside = /^NSpid:\s+\d+\s+(\d+)\s*$/m.exec(status)?.[1]
    // Until its exec, it is still nspawn, and its root is not the machine's yet.
    if (inside === '1' && !/^Name:\s+\(?sd-|^Name:\s+systemd-nspawn/m.test(status)) return pid
  }
  return undefined
}

async function childrenOf(pid: number): Promise<number[]> {
  const text = await readIfThere(`/proc/${pid}/task/${pid}/children`).catch(() => '')
  return text.split(' ').filter(Boolean).map(Number)
}

/**
 * Pulls the plug: takes the machine's link down and kills its init process, which makes the kernel kill all others
 * inside. Returns when nothing is left: processes, veth, cgroups.
 * @throws HoldfastError `machine-not-dead` after `timeoutMs`, with what is left.
 */
export async function killMachine(
  home: Home,
  machine: LocalMachine,
  timeoutMs = killTimeoutMs,
): Promise<void> {
  const name = machineName(home, machine.id)
  // Includes machines whose daemon died before it could record the process.
  const found = (await findMachines(home)).filter((one) => one.name === name)
  await end(home, machine, [...saved(machine), ...found.map((one) => one.process)], timeoutMs)
}

const saved = ({ process: known }: LocalMachine): ProcessIdentity[] => (known ? [known] : [])

async function end(
  home: Home,
  machine: LocalMachine,
  processes: readonly ProcessIdentity[],
  timeoutMs = killTimeoutMs,
): Promise<void> {
  // Read while the processes are alive. The kernel does not report it for dead ones.
  const groups = await groupsOf(home, machine, processes)
  // A powered-off machine is unreachable immediately, but the kernel would accept connections while processes exit.
  if (linkIsThere(machine.device)) {
    await localHost()
      .run(['ip', 'link', 'set', machine.device, 'down'])
      .catch(() => {})
  }
  for (const group of groups) await thawGroup(group)
  for (const each of processes) await pullPlug(each)
  const left = await untilClear(() => leftovers(machine.device, processes, groups), {
    timeoutMs,
    everyMs: 20,
  })
  if (left === undefined) return
  throw new HoldfastError('machine-not-dead', `${machine.id} did not terminate: ${left}`, {
    remedy: 'Rerun the command. If it still fails, check the process listed above.',
  })
}

/** The cgroups that may contain the machine's processes: ours, systemd's scope, and those of its live processes. */
async function groupsOf(
  home: Home,
  machine: LocalMachine,
  processes: readonly ProcessIdentity[],
): Promise<string[]> {
  const name = machineName(home, machine.id)
  const groups = new Set([`${home.prefix}/${name}`, `system.slice/${name}.scope`])
  for (const each of processes) {
    if (!(await isRunning(each))) continue
    const text = await readIfThere(`/proc/${each.pid}/cgroup`).catch(() => '')
    const own = groupInside(text, name)
    if (own) groups.add(own)
  }
  return [...groups]
}

/** nspawn then exits and removes the veth. */
async function pullPlug(started: ProcessIdentity): Promise<void> {
  const first = (await isRunning(started)) ? await initOf(started.pid) : undefined
  if (first === undefined) return
  // It may have exited meanwhile.
  tryCall(() => process.kill(first, 'SIGKILL'))
  await until(async () => !(await isRunning(started)), { timeoutMs: 2_000, everyMs: 5 })
}

/** Cleans up whatever is left and describes what still remains; undefined if nothing does. */
async function leftovers(
  device: string,
  processes: readonly ProcessIdentity[],
  groups: readonly string[],
): Promise<string | undefined> {
  for (const each of processes) {
    if (!(await killProcess(each, 100))) return `process ${each.pid} is still running`
  }
  const pids = (await Promise.all(groups.map(processesInGroup))).flat()
  for (const pid of pids) {
    const identity = await identityOf(pid)
    if (identity) await killProcess(identity, 100)
  }
  if (pids.length > 0) return `process ${pids.join(', ')} is still running`
  if (linkIsThere(device)) {
    // The kernel removes the end in the namespace a little later. This removes both ends at once.
    await localHost()
      .run(['ip', 'link', 'delete', device])
      .catch(() => {})
    if (linkIsThere(device)) return `network device ${device} still exists`
  }
  for (const group of groups) {
    if (!(await removeGroup(group, { timeoutMs: 200 }))) return `cgroup ${group} still exists`
  }
  return undefined
}

/**
 * Deletes a stopped machine's directory.
 * @throws HoldfastError `machine-alive`, or `folder-busy` if something is mounted below it or it contains volumes.
 */
export async function removeMachine(home: Home, machine: LocalMachine): Promise<void> {
  const name = machineName(home, machine.id)
  const { dir, lock } = machineFolders(home, machine.cluster, machine.id)
  await withHostLock(lock, {}, async () => {
    if ((await findMachines(home)).some((found) => found.name === name)) {
      throw new HoldfastError('machine-alive', `${machine.id} is still running`, {
        remedy: 'Stop the machine first.',
      })
    }
    await end(home, machine, saved(machine))
    await removeFolder(dir)
  })
}

/** Never follows mounts: whatever is mounted there belongs to someone else. */
async function removeFolder(dir: string): Promise<void> {
  const mounted = (await readFile('/proc/self/mountinfo', 'utf8'))
    .split('\n')
    .map((line) =>
      (line.split(' ')[4] ?? '').replace(/\\(\d{3})/g, (_, code) => String.fromCharCode(parseInt(code, 8))),
    )
    .filter((path) => path === dir || path.startsWith(`${dir}/`))
  if (mounted.length > 0) {
    throw new HoldfastError('folder-busy', `${mounted.join(', ')} is mounted under ${dir}`, {
      remedy: 'Unmount it, then rerun the command.',
    })
  }
  // A machine's directory should never contain volumes. If it does, etcd data must not be deleted with the machine.
  if (existsSync(join(dir, 'volumes'))) {
    throw new HoldfastError('folder-busy', `${dir} contains volumes, so it is not removed`, {
      remedy: 'Move the volumes elsewhere, then rerun the command.',
    })
  }
  await localHost().run(['rm', '-rf', '--one-file-system', '--', dir], { timeoutMs: 120_000 })
}

/** All running machines of this HOLDFAST_HOME, according to the kernel alone. */
export async function findMachines(home: Pick<Home, 'dir' | 'prefix'>): Promise<FoundMachine[]> {
  const byPid = new Map<number, FoundMachine>()
  for (const pid of await allPids()) {
    const machine = machineOfCommand(home, await commandLine(pid))
    if (!machine || !(await isRunByRoot(pid, 'systemd-nspawn'))) continue
    const identity = await identityOf(pid)
    if (identity) byPid.set(pid, { ...machine, process: identity })
  }
  // nspawn's children have the same arguments until they exec the machine's init.
  const children = new Set((await Promise.all([...byPid.keys()].map(childrenOf))).flat())
  return [...byPid.values()].filter((found) => !children.has(found.process.pid))
}
