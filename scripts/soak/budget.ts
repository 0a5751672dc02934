/** How long a whole pass of the soak would take on a fast host with two cores. Everything here is pure. */
import { mostLanesOf } from '../../test/areas.ts'
import type { Entry, Ledger } from './ledger.ts'

export const passBudgetSeconds = 6 * 3600

const cores = 2

/** Measured during the soak, on an EPYC that builds the assets as fast as the benchmark's does. */
const fastSampleMs = 4.2

/** How busy two files keep the cores of the benchmark's EPYC. */
const pairBusyShare = 0.85

const countsApart = /^test\/soak\/(conformance|vm|hosts-vm)\//

/** Only the share of the time in which the cores were busy gets shorter. Files that run together split their time. */
export function secondsOnFastHost(entry: Entry, isSolo: boolean): number {
  const { seconds, cpuSeconds, sampleMs = 0, lastPassSeconds = 0, ownSeconds = seconds } = entry
  const busyShare = Math.min(1, cpuSeconds / cores / seconds)
  const counted = Math.max(1, lastPassSeconds / seconds) * ownSeconds
  const busySeconds = (counted * busyShare) / Math.max(1, sampleMs / fastSampleMs)
  const total = busySeconds + counted * (1 - busyShare)
  if (isSolo) return total
  // It may have run alone for a while, but in a whole pass another file would use the time in which it waits.
  const halfOfDuration = (total * seconds) / ownSeconds / 2
  return Math.min(total, Math.max(halfOfDuration, busySeconds / pairBusyShare))
}

export const passSeconds = (ledger: Ledger): number =>
  Object.entries(ledger).reduce(
    (sum, [path, entry]) =>
      sum + (countsApart.test(path) ? 0 : secondsOnFastHost(entry, mostLanesOf(path) === 1)),
    0,
  )
