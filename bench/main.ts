import { execFileSync } from 'node:child_process'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { parseArgs } from 'node:util'
import { Worker } from 'node:worker_threads'
import { isErrno, messageOf } from '../src/base/errors.ts'
import { measureAgainst, openRival } from './against.ts'
import { agent } from './agent.ts'
import { answers } from './answers.ts'
import { backupSize } from './backup-size.ts'
import { bringUp } from './bring-up.ts'
import { changes, components } from './changes.ts'
import { comparison } from './comparison.ts'
import { conversion } from './conversion.ts'
import { resultDocuments } from './documents.ts'
import { download } from './download.ts'
import { failover } from './failover.ts'
import { findBackup } from './find-backup.ts'
import { fleet } from './fleet.ts'
import { fleetLoop } from './fleet-loop.ts'
import { hostsHealing } from './hosts-healing.ts'
import { hostsScale } from './hosts-scale.ts'
import { idle, idleConverted } from './idle.ts'
import { inspect, inspectLarge } from './inspect.ts'
import { kills, killsWithVolumes } from './kills.ts'
import { largeBackups } from './large-backups.ts'
import { largeCluster } from './large-cluster.ts'
import { lostMaster } from './lost-master.ts'
import type { Measurement } from './measurement.ts'
import { metrics } from './metrics.ts'
import { buildExecutable, openBench } from './open-bench.ts'
import { page } from './page.ts'
import { protect } from './protect.ts'
import { recovery } from './recovery.ts'
import { recycleBin } from './recycle-bin.ts'
import { replacement } from './replacement.ts'
import { diagnosis, salvageMemory } from './rescue.ts'
import {
  allHold,
  type BenchResults,
  broken,
  type MeasuredSection,
  renderResults,
  thisMachine,
  thisProcessor,
} from './table.ts'
import { trial } from './trial.ts'
import { upgrade } from './upgrade.ts'

/** In this order, so that the idle cluster is measured before anything is killed. */
const measurements: readonly Measurement[] = [
  bringUp,
  idle,
  agent,
  answers,
  inspect,
  trial,
  metrics,
  page,
  components,
  changes,
  kills,
  killsWithVolumes,
  failover,
  recovery,
  replacement,
  upgrade,
  largeCluster,
  largeBackups,
  backupSize,
  findBackup,
  download,
  protect,
  lostMaster,
  conversion,
  idleConverted,
  hostsHealing,
  hostsScale,
  diagnosis,
  salvageMemory,
  inspectLarge,
  comparison,
  recycleBin,
  fleet,
  fleetLoop,
]

const busySuffix = '-busy'

const usage = `Measures Holdfast and asserts the bounds: exit code 1 when one does not hold.

  npm run bench -- [--only NAME[,NAME…]] [--against COMMIT] [--busy] [--rounds N] [--idle SECONDS] [--folder DIR] [--out DIR] [--keep]

${measurements.map(({ name, title }) => `  ${name.padEnd(20)}${title}`).join('\n')}
`

const { values: flags } = parseArgs({
  options: {
    only: { type: 'string' },
    against: { type: 'string' },
    rounds: { type: 'string', default: '5' },
    idle: { type: 'string', default: '120' },
    folder: { type: 'string', default: join(tmpdir(), 'holdfast-bench') },
    out: { type: 'string' },
    busy: { type: 'boolean', default: false },
    keep: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
})

if (flags.help) process.stdout.write(usage)
else process.exitCode = await main()

async function main(): Promise<number> {
  const wanted = flags.only?.split(',') ?? measurements.map(({ name }) => name)
  const unknown = wanted.filter((name) => !measurements.some((measurement) => measurement.name === name))
  const rounds = Number(flags.rounds)
  if (unknown.length > 0 || !Number.isInteger(rounds) || rounds < 1) {
    process.stderr.write(unknown.length > 0 ? `There is no ${unknown.join(', ')}.\n\n${usage}` : usage)
    return 2
  }
  const { folder } = flags
  const bench = await openBench({
    folder,
    executable: buildExecutable(folder),
    rounds,
    idleSeconds: Number(flags.idle),
  })
  const rival = flags.against && (await openRival(bench, git('rev-parse', '--short=8', flags.against)))
  const file = join(flags.out ?? import.meta.dirname, 'results.json')
  const docs = join(import.meta.dirname, '..', 'docs')
  const results: BenchResults = { machine: thisMachine(), sections: flags.only ? await earlier(file) : [] }
  // Checked before the results are written, because they would count as a change.
  const commit = describeCommit()
  if (flags.busy) new Worker('for (;;);', { eval: true }).unref()
  try {
    for (const measurement of measurements.filter(({ name }) => wanted.includes(name))) {
      bench.say(`== ${measurement.title}`)
      const { runsOnce, runsSource } = measurement
      // Kept beside the results from a quiet host.
      const name = `${measurement.name}${flags.busy ? busySuffix : ''}`
      const about = {
        name,
        title: `${measurement.title}${flags.busy ? ', with one core kept busy' : ''}`,
        at: new Date().toISOString(),
        commit,
        processor: thisProcessor(),
        rounds: runsOnce && (!rival || runsSource) ? 1 : rounds,
      }
      const section = await (rival ? measureAgainst(measurement, bench, rival) : measurement.run(bench)).then(
        (figures): MeasuredSection => ({ ...about, figures }),
        (error: unknown): MeasuredSection => ({ ...about, figures: [], error: messageOf(error) }),
      )
      const sections = [...results.sections.filter((known) => known.name !== name), section]
      results.sections = sections.sort((a, b) => placeOf(a.name) - placeOf(b.name))
      // Saved after each one, so that an interrupted run keeps its results.
      await mkdir(dirname(file), { recursive: true })
      await writeFile(file, `${JSON.stringify(results, null, 2)}\n`)
      for (const [path, text] of Object.entries(resultDocuments(results)))
        await writeFile(flags.out ? join(flags.out, basename(path)) : join(docs, path), text)
    }
  } finally {
    if (!flags.keep) await bench.deleteCluster()
  }
  process.stdout.write(renderResults(results))
  for (const line of broken(results)) process.stderr.write(`Does not hold: ${line}\n`)
  return allHold(results) ? 0 : 1
}

function placeOf(name: string): number {
  return measurements.flatMap((one) => [one.name, `${one.name}${busySuffix}`]).indexOf(name)
}

/** With `--only` the other sections stay as they were measured before, each with its own date. */
async function earlier(file: string): Promise<MeasuredSection[]> {
  try {
    const found = JSON.parse(await readFile(file, 'utf8')) as BenchResults
    return found.sections
  } catch (error) {
    if (isErrno(error, 'ENOENT')) return []
    throw error
  }
}

function describeCommit(): string {
  try {
    return git('describe', '--always', '--dirty')
  } catch {
    return 'unknown'
  }
}

function git(...words: string[]): string {
  return execFileSync('git', words, { encoding: 'utf8' }).trim()
}
