import { readFileSync } from 'node:fs'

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
