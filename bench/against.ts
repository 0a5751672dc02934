import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { installOldRelease } from '../scripts/old-release.ts'
import { kubernetes } from '../src/base/constants.ts'
import { resolveHome } from '../src/base/system/home.ts'
import { type Bench, type Figure, judgedValue, type Measurement } from './measurement.ts'
import { buildExecutable, openBench } from './open-bench.ts'

/** `--against COMMIT`: both commits take turns, so that a change in the host's speed affects both. */

const released = '6c4e9d49'
/** The bound for "no slower", which allows for noise. */
const noSlower = 1.1

/** The figures that are judged, by section and by the start of their name, with their share of the released commit's. */
const goals: Record<string, Record<string, number>> = {
  'bring-up': { '`holdfast up`': noSlower },
  agent: { 'CPU usage of all agents': 0.6, 'CPU usage (': noSlower },
  answers: { '`validate --quick`': noSlower },
  recovery: { '`recover`': noSlower },
  replacement: { Holdfast: 0.8 },
  // That commit neither compares applications nor takes a backup first.
  upgrade: { Holdfast: 1.2 },
  'large-backups': {
    'CPU time of Holdfast': 0.8,
    '`backup create`': noSlower,
    'the same until all masters are healthy': noSlower,
  },
  'hosts-healing': { 'Holdfast, from the end of the wait to full recovery': noSlower },
  download: { 'CPU time per downloaded GB': 0.25 },
  conversion: { Holdfast: 0.85 },
  'hosts-scale': { '`validate --quick`': 0.5 },
}

export interface Rival {
  commit: string
  bench: Bench
}

/** Builds a commit's executable, and opens a bench for it with its own home and cache. */
export async function openRival(bench: Bench, commit: string): Promise<Rival> {
  const folder = join(bench.folder, 'rival')
  const source = join(folder, 'source')
  await rm(source, { recursive: true, force: true })
  const { cache } = await installOldRelease(
    commit,
    source,
    resolveHome().cache,
    kubernetes.supportedVersions.slice(-2),
  )
  return {
    commit,
    bench: await openBench({ ...bench, folder, cache, executable: buildExecutable(folder, source) }),
  }
}

/** Runs one round at a time on each commit. They also take turns at going first. */
export async function measureAgainst(measurement: Measurement, own: Bench, rival: Rival): Promise<Figure[]> {
  if (measurement.runsSource) {
    own.say("It runs this checkout's source, so it is not compared.")
    return measurement.run(own)
  }
  const [ours, theirs]: [Figure[][], Figure[][]] = [[], []]
  for (let round = 0; round < own.rounds; round++) {
    const turns = [[own, ours, 'this commit'] as const, [rival.bench, theirs, rival.commit] as const]
    for (const [bench, rounds, name] of round % 2 ? turns.reverse() : turns) {
      own.say(`-- round ${round + 1}: ${name}`)
      // An idle cluster would take CPU time from the other.
      rounds.push(
        await measurement.run({ ...bench, rounds: 1, isRival: bench !== own }).finally(bench.deleteCluster),
      )
    }
  }
  return compareRounds(measurement.name, rival.commit, ours, theirs)
}

/** This commit's figures, and the ratio of each cost to that of the same round. Pure. */
export function compareRounds(
  section: string,
  commit: string,
  ours: readonly Figure[][],
  theirs: readonly Figure[][],
): Figure[] {
  const [figures = []] = ours
  const named = (round: readonly Figure[] | undefined, name: string): Figure | undefined =>
    round?.find((figure) => figure.name === name)
  const valueIn = (round: readonly Figure[] | undefined, name: string): number => {
    const figure = named(round, name)
    return figure ? judgedValue(figure) : Number.NaN
  }
  const merged = figures.map((figure) => ({
    ...figure,
    values: ours.flatMap((round) => named(round, figure.name)?.values ?? Number.NaN),
    reasons: figure.reasons && ours.flatMap((round) => named(round, figure.name)?.reasons ?? []),
  }))
  const goalOf = (name: string): number | undefined =>
    Object.entries(goals[section] ?? {}).find(([start]) => name.startsWith(start))?.[1]
  // Counts may be zero, and ratios are derived from the other figures.
  const costs = figures.filter(({ unit }) => unit !== '' && unit !== 'times')
  const compared = costs.filter(({ name }) => goalOf(name) ?? !Number.isNaN(valueIn(theirs[0], name)))
  const ratios = compared.map(({ name }): Figure => {
    const goal = goalOf(name)
    return {
      name: `ratio to ${commit}: ${name}`,
      unit: 'times',
      values: ours.map((round, at) => valueIn(round, name) / valueIn(theirs[at], name)),
      judged: 'median',
      atMost: goal && (commit === released ? goal : noSlower),
    }
  })
  return [...merged, ...ratios]
}
