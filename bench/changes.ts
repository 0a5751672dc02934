import { join } from 'node:path'
import { acknowledged, startLoadGenerator, type WriteRecord } from '../src/features/drills/load-generator.ts'
import type { Bench, Measurement } from './measurement.ts'

/** All masters replaced one after the other, while an independent client writes. */
export const changes: Measurement = {
  name: 'rolling-update',
  title: 'Three masters replaced by a rolling update',
  async run(bench) {
    await bench.ensureCluster()
    const groups = ['master-a', 'master-b', 'master-c']
    const args = ['rolling-update', 'cluster', bench.cluster, '--force', '--yes', '--instance-group']
    const runs = await whileWriting(bench, bench.rounds, () => [...args, ...groups])
    const seconds = runs.map((run) => run.seconds)
    const gaps = runs.map(({ gap }) => gap)
    const failures = runs.map(({ records }) => failedTwice(records))
    return [
      { name: 'until all three are healthy', unit: 's', values: seconds, judged: 'median' },
      { name: 'longest gap between writes', unit: 's', values: gaps, judged: 'median', atMost: 1.5 },
      {
        name: 'requests that would fail after one retry',
        unit: '',
        values: failures,
        reasons: runs.flatMap(({ reasons }) => reasons),
        judged: 'worst',
        atMost: 0,
      },
    ]
  },
}

export const components: Measurement = {
  name: 'components',
  title: 'Planned apiserver restarts and etcd leadership transfer',
  async run(bench) {
    await bench.ensureCluster()
    const named = ['--name', bench.cluster]
    const lead = (seat: string) => ['etcd', 'move-leader', seat, ...named]
    await bench.holdfast(lead('c'))
    const moves = await whileWriting(bench, 3 * bench.rounds, (round) => lead('abc'.charAt(round % 3)))
    const restart = ['component', 'restart', 'kube-apiserver', '--rolling', ...named]
    const restarts = await whileWriting(bench, bench.rounds, () => restart)
    const failed = restarts.map(({ records }) => records.filter((record) => !acknowledged(record)).length)
    const gaps = moves.map(({ gap }) => gap)
    return [
      {
        name: 'leadership transfer: longest gap between writes',
        unit: 's',
        values: gaps,
        judged: 'median',
        atMost: 0.2,
      },
      {
        name: 'restarting all apiservers: failed requests',
        unit: '',
        values: failed,
        reasons: restarts.flatMap(({ reasons }) => reasons),
        judged: 'worst',
        atMost: 0,
      },
    ]
  },
}

/** Runs one command per round while an independent client writes. Times are in seconds. */
async function whileWriting(bench: Bench, rounds: number, command: (round: number) => string[]) {
  const runs: { seconds: number; gap: number; records: WriteRecord[]; reasons: string[] }[] = []
  for (let round = 0; round < rounds; round += 1) {
    const load = await startLoadGenerator({
      kubeconfig: { path: join(bench.folder, 'kubeconfig') },
      context: `holdfast-${bench.cluster}`,
    })
    const { seconds, stderr } = await bench.holdfast(command(round))
    const gap = load.snapshot().longestGapMs / 1000
    const { records, startedMs } = await load.stop()
    const reasons = records.flatMap((one) => (acknowledged(one) ? [] : describeFailure(one, startedMs)))
    if (reasons.length > 0) bench.say([stderr, ...reasons].join('\n'))
    runs.push({ seconds, gap, records, reasons })
  }
  return runs
}

function describeFailure({ startedMs, endedMs, error }: WriteRecord, beganMs: number): string {
  const sentAt = ((startedMs - beganMs) / 1000).toFixed(2)
  return `the request at ${sentAt} s failed after ${Math.round(endedMs - startedMs)} ms: ${error}`
}

/** The first request that was sent after a failure ended stands for its retry. Without one, it counts as lost. */
export function failedTwice(records: readonly WriteRecord[]): number {
  const inOrder = records.toSorted((one, other) => one.startedMs - other.startedMs)
  return records.filter((record) => {
    if (acknowledged(record)) return false
    const retry = inOrder.find((later) => later !== record && later.startedMs >= record.endedMs)
    return retry === undefined || !acknowledged(retry)
  }).length
}
