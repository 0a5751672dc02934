import { readFileSync } from 'node:fs'
import { isErrno } from '../common/errors.ts'

let boot: string | undefined
/** This boot of the host: another one counts pids and clock ticks anew. */
export function bootId(): string {
  boot ??= readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()
  return boot
}

/**
 * Start time in clock ticks since boot, which tells a reused pid from the former process;
 * undefined when it has ended. A zombie has ended, unless some of its threads still run.
 */
export async function startTimeOf(pid: number): Promise<string | undefined> {
  let stat: string
  try {
    // The kernel's own file: nothing to wait for.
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
