import { spawn } from 'node:child_process'
import {
  closeSync,
  existsSync,
  openSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  statSync,
} from 'node:fs'
import { readdir } from 'node:fs/promises'
import { basename } from 'node:path'
import { HoldfastError, isErrno, tryCall } from '../errors.ts'
import { bootId, startTimeOf } from '../system/process-identity.ts'
import { runsAsRoot } from '../system/process-owner.ts'
import { until } from '../until.ts'
import { runProcess } from './run.ts'

/** Identifies a process, so that it cannot be confused with a later one that has the same PID. */
export interface ProcessIdentity {
  pid: number
  /** Field 22 of /proc/PID/stat: clock ticks since the host's boot. */
  startTime: string
  /** The boot ID, because PIDs and ticks restart at each boot. Older records do not have it, and never match. */
  boot: string
}

/** undefined if there is no such process, or only its zombie. */
export async function identityOf(pid: number): Promise<ProcessIdentity | undefined> {
  const startTime = await startTimeOf(pid)
  return startTime === undefined ? undefined : { pid, startTime, boot: bootId() }
}

/** When a detached process starts, a log file larger than this is rotated to `.1`. */
const maxLogBytes = 1024 * 1024

export async function isRunning(identity: ProcessIdentity | undefined): Promise<boolean> {
  if (identity?.boot !== bootId()) return false
  return (await startTimeOf(identity.pid)) === identity.startTime
}

/** The arguments of a process; empty for kernel threads and for processes that just exited. */
export async function commandLine(pid: number): Promise<string[]> {
  const text = await readIfThere(`/proc/${pid}/cmdline`)
  return text === '' ? [] : text.replace(/\0$/, '').split('\0')
}

/**
 * Whether root is running this program on the host itself, not in a machine. Only the kernel can tell, because anyone
 * can choose a process's name and arguments.
 */
export async function isRunByRoot(pid: number, program: string): Promise<boolean> {
  const status = await readIfThere(`/proc/${pid}/status`)
  // A process in a machine has a second PID in the machine's namespace.
  if (!/^NSpid:\t\d+$/m.test(status) || !runsAsRoot(status)) return false
  try {
    // A package upgrade unlinks the binary of a running process.
    return basename(readlinkSync(`/proc/${pid}/exe`).replace(/ \(deleted\)$/, '')) === program
  } catch (error) {
    if (isErrno(error, 'ENOENT', 'ESRCH')) return false
    throw error
  }
}

/**
 * Reads a kernel pseudo-file; empty if the process or device is gone. Other errors, such as too many open files, are
 * thrown. These files need no disk access, and reading them synchronously takes a tenth of the time.
 */
export async function readIfThere(path: string): Promise<string> {
  try {
    return readFileSync(path, 'utf8')
  } catch (error) {
    if (isErrno(error, 'ENOENT', 'ESRCH', 'ENODEV')) return ''
    throw error
  }
}

export async function allPids(): Promise<number[]> {
  return (await readdir('/proc')).filter((name) => /^\d+$/.test(name)).map(Number)
}

/**
 * Starts a process in its own session that outlives ours, with its output in `logFile`. On hosts with systemd, it
 * gets its own scope. Otherwise it would die with our service or login session, and several machines would share one
 * cgroup.
 */
export async function spawnDetached(options: {
  /** Unit name without `.scope`. An earlier scope with this name is stopped. */
  name: string
  command: readonly [string, ...string[]]
  logFile: string
  env?: NodeJS.ProcessEnv
}): Promise<ProcessIdentity> {
  const prefix = hostHasSystemd() ? await freshScope(options.name) : []
  const [file, ...args] = [...prefix, ...options.command]
  rotateLargeLog(options.logFile)
  const log = openSync(options.logFile, 'a', 0o600)
  try {
    const child = spawn(file ?? '', args, {
      detached: true,
      cwd: '/',
      stdio: ['ignore', log, log],
      env: { PATH: process.env.PATH ?? '', LANG: 'C.UTF-8', ...options.env },
    })
    const failure = new Promise<undefined>((resolve) => child.once('error', () => resolve(undefined)))
    const spawned = new Promise<number | undefined>((resolve) =>
      child.once('spawn', () => resolve(child.pid)),
    )
    const pid = await Promise.race([spawned, failure])
    const started = pid === undefined ? undefined : await identityOf(pid)
    child.unref()
    if (!started) {
      throw new HoldfastError('process-not-started', `${options.command[0]} could not be started`, {
        remedy: `See ${options.logFile}.`,
      })
    }
    return started
  } finally {
    closeSync(log)
  }
}

/** Keeps other services from starving the control plane and its load balancer. */
export const scopeCpuWeight = 400
/** systemd's default TasksMax fits about two pods, so a machine is unlimited. Each pod has its own limit. */
const scopeProperties = ['Delegate=yes', 'TasksMax=infinity', `CPUWeight=${scopeCpuWeight}`]
const stopScopeTimeoutMs = 30_000

/**
 * The arguments that run a command in a new scope. systemd may not have noticed yet that the processes of an earlier
 * scope have exited, and would reject the name. Usually there is none to stop, so failures are ignored.
 */
async function freshScope(name: string): Promise<string[]> {
  await runProcess('systemctl', ['stop', `${name}.scope`], { timeoutMs: stopScopeTimeoutMs })
  const properties = scopeProperties.map((property) => `--property=${property}`)
  return ['systemd-run', '--scope', '--quiet', '--collect', `--unit=${name}`, ...properties, '--']
}

export const hostHasSystemd = (): boolean => existsSync('/run/systemd/system')

function rotateLargeLog(path: string): void {
  const size = statSync(path, { throwIfNoEntry: false })?.size ?? 0
  if (size <= maxLogBytes) return
  rmSync(`${path}.1`, { force: true })
  renameSync(path, `${path}.1`)
}

/** Sends SIGKILL and waits for the process to exit. Returns false if it is still running after `timeoutMs`. */
export async function killProcess(identity: ProcessIdentity, timeoutMs = 5_000): Promise<boolean> {
  if (await isRunning(identity)) {
    // It may have exited meanwhile.
    tryCall(() => process.kill(identity.pid, 'SIGKILL'))
  }
  return (await until(async () => !(await isRunning(identity)), { timeoutMs, everyMs: 20 })) ?? false
}
