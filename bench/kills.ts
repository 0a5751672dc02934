import { z } from 'zod'
import type { DrillReport } from '../src/features/drills/drill.ts'
import { type Bench, type Figure, type Measurement, median } from './measurement.ts'
import { ensureUpTimed } from './time-up.ts'

/** Full recovery after a kill, as a share of the time that `up` takes. Without its volumes, a member has to join again. */
const shareOfUp = { volumesKept: 0.6, volumesLost: 0.8 }

/** Kills of a follower and of the leader in turn, seen by the drills' independent client. */
export const kills: Measurement = {
  name: 'kills',
  title: 'Master killed, volumes kept',
  run: (bench) => killsInTurn(bench, false),
}

export const killsWithVolumes: Measurement = {
  name: 'kills-with-volumes',
  title: 'Master killed, volumes lost',
  run: (bench) => killsInTurn(bench, true),
}

async function killsInTurn(bench: Bench, loseVolumes: boolean): Promise<Figure[]> {
  await ensureUpTimed(bench)
  await bench.ensureCluster()
  const reports: Record<'follower' | 'leader', DrillReport[]> = { follower: [], leader: [] }
  for (let round = 1; round <= bench.rounds; round += 1) {
    for (const which of ['follower', 'leader'] as const) {
      const report = await drill(bench, which, loseVolumes)
      reports[which].push(report)
      bench.say(
        `round ${round}: ${which}: gap ${(report.verdict.longestGapMs / 1000).toFixed(2)} s, ${report.verdict.failed} failed, ` +
          `${report.verdict.lost.length} lost, full recovery ${report.fullStrengthMs ? (report.fullStrengthMs / 1000).toFixed(1) : 'not reached'} s`,
      )
      for (const failure of which === 'follower' ? report.verdict.failures : [])
        bench.say(describeFailure(failure))
      for (const one of report.missing ?? []) bench.say(`  still missing: ${one}`)
    }
  }
  return figuresOf(reports, loseVolumes, median(bench.upSeconds))
}

const describeFailure = ({ afterFaultMs, reason }: DrillReport['verdict']['failures'][number]): string =>
  `a request failed ${(afterFaultMs / 1000).toFixed(2)} s after the fault: ${reason}`

export function figuresOf(
  { follower, leader }: Record<'follower' | 'leader', DrillReport[]>,
  loseVolumes: boolean,
  upSeconds: number,
): Figure[] {
  const all = [...follower, ...leader]
  const gaps = (reports: readonly DrillReport[]): number[] =>
    reports.map((r) => r.verdict.longestGapMs / 1000)
  // A cluster that never came back counts as endless, so that no median hides it.
  const strength = all.map((r) => (r.fullStrengthMs ?? Number.POSITIVE_INFINITY) / 1000)
  return [
    {
      name: 'acknowledged writes lost',
      unit: '',
      values: all.map((r) => r.verdict.lost.length),
      judged: 'worst',
      atMost: 0,
    },
    {
      name: 'masters that could not be read back',
      unit: '',
      values: all.map((r) => r.verdict.unread.length),
      judged: 'worst',
      atMost: 0,
    },
    {
      name: 'leader: longest gap between writes',
      unit: 's',
      values: gaps(leader),
      judged: 'median',
      atMost: 2,
    },
    { name: 'leader: the same, worst', unit: 's', values: gaps(leader), judged: 'worst', atMost: 3 },
    { name: 'follower: longest gap between writes', unit: 's', values: gaps(follower), judged: 'worst' },
    {
      name: 'follower: failed within 2 s',
      unit: '',
      values: follower.map((r) => r.verdict.failedWithinWindow),
      reasons: follower.flatMap(({ verdict }) => verdict.failures.map(describeFailure)),
      judged: 'worst',
      atMost: 3,
    },
    {
      name: 'follower: failed later',
      unit: '',
      values: follower.map((r) => r.verdict.failedAfterWindow),
      judged: 'worst',
      atMost: 0,
    },
    {
      name: 'clusters that did not fully recover',
      unit: '',
      values: [strength.filter((seconds) => !Number.isFinite(seconds)).length],
      judged: 'worst',
      atMost: 0,
    },
    { name: 'time to full recovery', unit: 's', values: strength, judged: 'median' },
    {
      name: 'ratio of the medians, full recovery to `up`',
      unit: 'times',
      values: [median(strength) / upSeconds],
      judged: 'median',
      atMost: loseVolumes ? shareOfUp.volumesLost : shareOfUp.volumesKept,
    },
  ]
}

/** Only what is read here; the rest of the report goes into results.json as it is. */
const shape = z.looseObject({
  verdict: z.looseObject({
    longestGapMs: z.number(),
    lost: z.array(z.unknown()),
    unread: z.array(z.unknown()),
  }),
  judgement: z.looseObject({ passed: z.boolean() }),
})

export async function drill(
  bench: Bench,
  which: 'follower' | 'leader',
  loseVolumes: boolean,
): Promise<DrillReport> {
  const args = [
    'drill',
    'kill-master',
    bench.cluster,
    `--${which}`,
    ...(loseVolumes ? ['--lose-volumes'] : []),
  ]
  // A failed drill has a non-zero exit code, but still prints its report.
  const run = await bench.holdfast([...args, '--output', 'json'], { mayFail: true, timeoutMs: 300_000 })
  try {
    return shape.parse(JSON.parse(run.stdout)) as unknown as DrillReport
  } catch {
    throw new Error(
      `the drill gave no report (exit code ${run.exitCode}): ${(run.stderr + run.stdout).trim().slice(-800)}`,
    )
  }
}
