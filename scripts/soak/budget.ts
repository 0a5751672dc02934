/** How long a whole pass of the soak would take on a fast host with two cores. Everything here is pure. */
import type { Entry, Ledger } from './ledger.ts'

export const passBudgetSeconds = 6 * 3600

const cores = 2

/** How many times the fast host's CPU time a processor needs for `up`, from the benchmark. Others count as fast. */
const slowdowns: Readonly<Record<string, number>> = { 'Intel(R) Xeon(R) Processor @ 2.00GHz': 2.6 }

const countsApart = /^test\/soak\/(conformance|vm|hosts-vm)\//

/** Only the share of the time in which the cores were busy gets shorter. */
export function secondsOnFastHost({ seconds, cpuSeconds, cpu = '', lastPassSeconds = 0 }: Entry): number {
  const busyShare = Math.min(1, cpuSeconds / cores / seconds)
  return Math.max(seconds, lastPassSeconds) * (1 - busyShare + busyShare / (slowdowns[cpu] ?? 1))
}

export const passSeconds = (ledger: Ledger): number =>
  Object.entries(ledger).reduce(
    (sum, [path, entry]) => sum + (countsApart.test(path) ? 0 : secondsOnFastHost(entry)),
    0,
  )
