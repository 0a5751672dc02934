import type { Bench } from './measurement.ts'
import { busiest, ownProgram, processorSeconds, secondsByProgram, workloadsProgram } from './processor.ts'
import { quietDisk } from './quiet-disk.ts'

export const upArguments = (cluster: string): string[] => [
  'up',
  cluster,
  ...'--masters 3 --workers 1 --zones a,b,c --egress none --wait 5m'.split(' '),
]

/** Not counted: fetches whatever is missing, and warms the page cache. */
export async function warmUp(bench: Bench): Promise<void> {
  await bench.ensureCluster()
  await bench.deleteCluster()
}

/** Creates the cluster, which must not exist, and deletes it again. The time is also added to `bench.upSeconds`. */
export async function timeUp(
  bench: Bench,
): Promise<{ seconds: number; processorSeconds: number; ownSeconds: number }> {
  await quietDisk()
  const before = processorSeconds()
  let seconds = 0
  const used = await secondsByProgram(async () => {
    seconds = (await bench.holdfast(upArguments(bench.cluster))).seconds
  })
  const work = processorSeconds() - before
  bench.say(`up: ${busiest(used)}`)
  await bench.deleteCluster()
  bench.upSeconds.push(seconds)
  return {
    seconds,
    processorSeconds: work,
    ownSeconds: (used.get(ownProgram) ?? Number.NaN) + (used.get(workloadsProgram) ?? 0),
  }
}

/** Bounds are ratios to `up` in the same run, so it is timed now if no earlier measurement did. */
export async function ensureUpTimed(bench: Bench): Promise<void> {
  if (bench.upSeconds.length > 0) return
  await warmUp(bench)
  for (let round = 1; round <= bench.rounds; round += 1)
    bench.say(`round ${round}: up ${(await timeUp(bench)).seconds.toFixed(1)} s`)
}
