import { readdirSync, readFileSync } from 'node:fs'
import type { Bench } from './measurement.ts'

/**
 * Total CPU seconds used on this host since boot. The same work takes more of them on a busy shared host, which
 * distinguishes a slow host from a slow program.
 */
export function processorSeconds(stat = readFileSync('/proc/stat', 'utf8')): number {
  const [user = 0, nice = 0, system = 0, , , irq = 0, softirq = 0] = (stat.split('\n')[0] ?? '')
    .split(/\s+/)
    .slice(1)
    .map(Number)
  return (user + nice + system + irq + softirq) / ticksPerSecond
}

/** `USER_HZ`, which Linux shows to programs on every architecture that this runs on. */
const ticksPerSecond = 100

/** Holdfast's own processes all run on Node: the command, the local cloud, the agents and their children. */
export const ownProgram = 'Holdfast'

const sampleEveryMs = 500

/**
 * Runs `action`, and returns the CPU seconds that each program on this host used meanwhile, without the bench itself.
 * What a process does after its last sample is missed.
 * @param isSteady for long-running processes: samples only twice, and adds their finished children to them
 */
export async function secondsByProgram(
  action: () => Promise<unknown>,
  isSteady = false,
): Promise<Map<string, number>> {
  const before = sample(isSteady)
  const latest = new Map(before)
  const update = (): void => {
    for (const [key, seen] of sample(isSteady)) latest.set(key, seen)
  }
  const timer = isSteady ? undefined : setInterval(update, sampleEveryMs)
  await action().finally(() => clearInterval(timer))
  update()
  const used = new Map<string, number>()
  for (const [key, { program, seconds }] of latest)
    used.set(program, (used.get(program) ?? 0) + seconds - (before.get(key)?.seconds ?? 0))
  return used
}

/** The result of `action`, and the CPU seconds that all of Holdfast's own processes used meanwhile. */
export async function withOwnSeconds<T>(action: () => Promise<T>): Promise<T & { ownSeconds: number }> {
  let result: T | undefined
  const used = await secondsByProgram(async () => {
    result = await action()
  })
  return {
    ...(result as T),
    ownSeconds: (used.get(ownProgram) ?? Number.NaN) + (used.get(workloadsProgram) ?? 0),
  }
}

const reportsUsage = `process.on('exit', () => console.error('CPU usage', JSON.stringify(process.cpuUsage())))`

/** Runs a command, and returns the exact CPU seconds of its own process, without children such as ssh. */
export async function commandSeconds(
  { program, executable }: Pick<Bench, 'program' | 'executable'>,
  words: readonly string[],
): Promise<{ stdout: string; seconds: number }> {
  const preload = `NODE_OPTIONS=--import=data:text/javascript,${encodeURIComponent(reportsUsage)}`
  const { stdout, stderr } = await program(['env', preload, executable, ...words])
  const [, usage = '{}'] = [...stderr.matchAll(/CPU usage (.*)/g)].at(-1) ?? []
  const { user, system } = JSON.parse(usage) as NodeJS.CpuUsage
  return { stdout, seconds: (user + system) / 1e6 }
}

export const workloadsProgram = 'Holdfast workloads'
export const eventsProgram = 'etcd events'

function programOf(name: string, commandLine: () => string): string {
  if (name === 'MainThread') return commandLine().endsWith('workloads\0') ? workloadsProgram : ownProgram
  return name === 'etcd' && commandLine().includes('.events.') ? eventsProgram : name
}

/** By ID and start time, because IDs are used again. */
function sample(withChildren: boolean): Map<string, { program: string; seconds: number }> {
  const found = new Map<string, { program: string; seconds: number }>()
  for (const pid of readdirSync('/proc').filter((name) => Number(name) > 0 && Number(name) !== process.pid)) {
    try {
      const [, name = '', rest = ''] = /\((.*)\) (.*)/.exec(readFileSync(`/proc/${pid}/stat`, 'utf8')) ?? []
      const fields = rest.split(' ')
      const program = programOf(name, () => readFileSync(`/proc/${pid}/cmdline`, 'utf8'))
      found.set(`${pid} ${fields[19]}`, {
        program,
        seconds:
          fields.slice(11, withChildren ? 15 : 13).reduce((sum, ticks) => sum + Number(ticks), 0) /
          ticksPerSecond,
      })
    } catch {
      // It has ended.
    }
  }
  return found
}

/** The programs that used most, as a line for people. */
export const busiest = (used: ReadonlyMap<string, number>): string =>
  [...used]
    .sort(([, a], [, b]) => b - a)
    .slice(0, 12)
    .map(([program, seconds]) => `${program} ${seconds.toFixed(1)} s`)
    .join(', ')
