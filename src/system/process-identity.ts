import { readFileSync } from 'node:fs'
import { isErrno } from '../common/errors.ts'

let boot: string | undefined
/** Identifies this boot of the host. Process IDs and clock ticks start over at each boot. */
export function bootId(): string {
  boot ??= readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()
  return boot
}

/**
 * Start time in clock ticks since boot, which distinguishes processes with the same ID; undefined if the process has
 * exited. A zombie has exited, unless some of its threads are still running.
 */
export async function startTimeOf(pid: number): Promise<string | undefined> {
  let stat: string
  try {
    // Reading /proc never blocks.
    stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
  } catch (error) {
    if (isErrno(error, 'ENOENT', 'ESRCH')) return undefined
    throw error
  }
  // The command's name is in parentheses and may hold anything: count from the last one.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  const ended = fields[0] === 'X' || (fields[0] === 'Z' && Number(fields[17]) <= 1)
  return ended ? undefined : fields[19]
}
