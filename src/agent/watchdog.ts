import { command } from './command.ts'

const limitMs = 60_000
const everyMs = 15_000

/**
 * Lets systemd restart an agent that is frozen or stuck in a loop. The agent sets the limit itself, because a unit may
 * also start an older agent, which sends no sign of life.
 */
export function feedWatchdog(): void {
  const socket = process.env['NOTIFY_SOCKET']
  if (!socket) return
  const words = [`WATCHDOG_USEC=${limitMs * 1000}`, 'WATCHDOG=1']
  // If this keeps failing, a restart is the right answer too.
  const feed = () => command('systemd-notify', words, { env: { NOTIFY_SOCKET: socket } }).catch(() => {})
  setInterval(feed, everyMs).unref()
}
