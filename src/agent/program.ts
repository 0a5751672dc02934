import { messageOf } from '../base/errors.ts'
import { command } from './command.ts'
import { every } from './tick.ts'

/** The agent is the only code below the CLI layer that prints. Its output goes to the journal. */
export const print = (line: string): void => void process.stdout.write(`${line}\n`)

export const printResponse = (answer: string): void => void process.stdout.write(answer)

/** Reports a yes/no result to a caller that reads the exit code. */
export function printVerdict(isYes: boolean, line: string): void {
  print(line)
  process.exitCode = isYes ? 0 : 1
}

/** Why each part waits. */
export const waiting: Record<string, string> = {}

export function reportWaiting(part: string, reason: string | undefined): void {
  if (waiting[part] === reason) return
  if (reason === undefined) delete waiting[part]
  else waiting[part] = reason
  print(reason === undefined ? `${part}: done` : `${part}: ${reason}`)
}

const growthBytes = 2.5e6

/**
 * V8 lets an idle heap grow for a long time before it collects garbage, and does not count the memory of closed TLS
 * connections. The agent shares its machine with a control plane, so it collects once a minute, and whenever it has
 * grown. That takes a few milliseconds.
 * @param maxBytes a larger process is left to V8, because each collection would pause it for too long
 */
export function collectGarbage({ maxBytes = Number.POSITIVE_INFINITY, checkEveryMs = 1_000 } = {}): void {
  let last = { atMs: performance.now(), bytes: 0 }
  function check(): void {
    const [atMs, bytes] = [performance.now(), process.memoryUsage.rss()]
    const isDue = atMs - last.atMs >= 60_000 || bytes - last.bytes >= growthBytes
    if (isDue && bytes < maxBytes) globalThis.gc?.()
    // V8 returns the pages a moment later.
    last = isDue ? { atMs, bytes } : { ...last, bytes: Math.min(bytes, last.bytes) }
  }
  every(checkEveryMs, check)
}

/** Runs the agent with the task given as its first argument, if any. */
export function runProgram(work: (task: string | undefined) => Promise<unknown>): void {
  work(process.argv[2]).catch((error: unknown) => {
    const line = `ended: ${messageOf(error)}${error instanceof Error ? `\n${error.stack}` : ''}\n`
    // Exit explicitly: the heartbeat would keep the process alive, and systemd would not restart it.
    process.stderr.write(line, () => process.exit(1))
  })
}

const watchdogTimeoutMs = 60_000
const everyMs = 15_000

/**
 * Lets systemd restart an agent that is frozen or stuck in a loop. The agent sets the timeout itself, because the unit
 * may also start an older agent, which sends no watchdog pings.
 */
export function feedWatchdog(): void {
  const socket = process.env['NOTIFY_SOCKET']
  if (!socket) return
  const args = [`WATCHDOG_USEC=${watchdogTimeoutMs * 1000}`, 'WATCHDOG=1']
  // If this keeps failing, systemd restarts the agent, which is the right outcome.
  const feed = () => command('systemd-notify', args, { env: { NOTIFY_SOCKET: socket } }).catch(() => {})
  every(everyMs, feed)
}
