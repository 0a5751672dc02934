/** How long a whole pass of the soak would take on a fast host with two cores. Everything here is pure. */
import type { Entry, Ledger } from './ledger.ts'

export const passBudgetSeconds = 6 * 3600

const cores = 2

/** Derived from `up`, which took 37 s of CPU time on the benchmark's EPYC, and 53 s on a host whose sample took 8.1 ms. */
const fastSampleMs = 5.7

const countsApart = /^test\/soak\/(conformance|vm|hosts-vm)\//

/** Only the share of the time in which the cores were busy gets shorter. Files that ran together split their time. */
export function secondsOnFastHost(entry: Entry): number {
  const { seconds, cpuSeconds, sampleMs = 0, lastPassSeconds = 0, sharedSeconds = 0 } = entry
  const busyShare = Math.min(1, cpuSeconds / cores / seconds)
  const ownSeconds = Math.max(seconds, lastPassSeconds) * (1 - sharedSeconds / 2 / seconds)
  return ownSeconds * (1 - busyShare + busyShare / Math.max(1, sampleMs / fastSampleMs))
}

export const passSeconds = (ledger: Ledger): number =>
  Object.entries(ledger).reduce(
    (sum, [path, entry]) => sum + (countsApart.test(path) ? 0 : secondsOnFastHost(entry)),
    0,
  )
