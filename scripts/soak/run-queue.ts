import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { messageOf } from '../../src/base/errors.ts'
import { mapLimit } from '../../src/base/pool.ts'
import { keep } from '../../test/e2e/support/place.ts'
import { readLedger, saveResults } from './checkout.ts'
import {
  type Entry,
  expectedSeconds,
  firstThatFits,
  inheritsCluster,
  limitedBy,
  type SoakFile,
} from './ledger.ts'
import { runIn } from './processes.ts'
import { type FileResult, type Run, runFile, saveLogs } from './run-file.ts'

interface Soak extends Run {
  /** The checkout that has the ledger. */
  checkout: string
  /** Since the start of this process. Infinite without `--for`. */
  budgetSeconds: number
}

const preparation = [
  ['./holdfast', '--install-only'],
  ['node', 'src/cli/main.ts', 'assets', 'fetch'],
  ['node', 'scripts/install-for-tests.ts'],
]

/** A file without machines keeps about one core busy. */
const lanes = [1, 2]

const minutes = (seconds: number): string => `${(seconds / 60).toFixed(1)} min`

/** Runs the files that fit, saves the ledger after each, and prints a summary. @returns whether nothing failed */
export async function runQueue(files: readonly SoakFile[], soak: Soak): Promise<boolean> {
  const ledger = readLedger(soak.checkout)
  const queue = new Set(files)
  const next = (among = [...queue]): SoakFile | undefined =>
    soak.signal.aborted ? undefined : firstThatFits(among, ledger, soak.budgetSeconds - process.uptime())
  const results: Record<string, Entry> = {}
  const summary: string[] = []
  let lastPassed: SoakFile | undefined
  let mayHaveClusters = false
  let isOk = true
  let saving = Promise.resolve('')

  async function runOne(file: SoakFile, run: Run): Promise<void> {
    queue.delete(file)
    console.log(`\n== ${file.path} (about ${minutes(expectedSeconds(file, ledger))})`)
    const result = await runFile(file, run)
    if (!result) return void queue.add(file)
    lastPassed = result.outcome === 'failed' ? undefined : file
    isOk &&= result.outcome !== 'failed'
    saving = saving.then(() => record(file, result, results, soak))
    const note = await saving
    const logs = result.outcome === 'failed' ? `\n  Logs: ${trySaveLogs(file, run)}` : ''
    summary.push(`${file.path}: ${result.outcome} after ${minutes(result.details.seconds)}${note}${logs}`)
    console.log(summary.at(-1))
  }

  async function runWithoutMachines(lane: number): Promise<void> {
    const run = { ...soak, scratch: join(soak.scratch, String(lane)) }
    const nextOne = (): SoakFile | undefined => next([...queue].filter(({ hasMachines }) => !hasMachines))
    mkdirSync(run.scratch, { recursive: true })
    for (let file = nextOne(); file; file = nextOne()) await runOne(file, run)
  }

  try {
    if (next()) await prepare(soak)
    for (let file = next(); file; file = next()) {
      if (mayHaveClusters && !inheritsCluster(file, lastPassed)) {
        await removeClusters(soak)
        mayHaveClusters = false
        // That took time, so choose again.
        continue
      }
      mayHaveClusters = file.hasMachines
      await (file.hasMachines ? runOne(file, soak) : mapLimit(lanes, lanes.length, runWithoutMachines))
    }
    if (queue.size > 0)
      summary.push(
        leftOver(
          [...queue].map((file) => expectedSeconds(file, ledger)),
          soak,
        ),
      )
  } finally {
    console.log(`\n${summary.join('\n')}`)
    if (mayHaveClusters && !keep) await removeClusters(soak)
  }
  return isOk
}

async function prepare(soak: Soak): Promise<void> {
  const { root, signal } = soak
  for (const words of preparation) {
    const code = await runIn(root, words, { signal })
    if (code !== 0 && !signal.aborted) throw new Error(`${words.join(' ')} failed. See above.`)
  }
  // A soak that was killed has left its machines.
  if (!keep && !signal.aborted) await removeClusters(soak)
}

async function removeClusters({ root }: Soak): Promise<void> {
  if ((await runIn(root, ['node', 'scripts/soak/remove-clusters.ts'])) !== 0)
    throw new Error('The test clusters could not be removed. See above.')
}

/** Saves all of this soak's `results` each time, in case an earlier save failed. @returns a note for the summary */
async function record(
  { path }: SoakFile,
  { outcome, details, whyInvalid }: FileResult,
  results: Record<string, Entry>,
  { checkout, vitestOptions }: Soak,
): Promise<string> {
  if (outcome === 'skipped') return ' (not recorded)'
  const limit = limitedBy(vitestOptions, process.env)
  const reason = limit ? `it ran with ${limit}` : whyInvalid
  if (reason) return ` (not recorded: ${reason})`
  results[path] = { result: outcome, ...details }
  try {
    await saveResults(checkout, results)
    if (readLedger(checkout)[path]?.result !== outcome) return ', but it has failed on this code before'
    return details.uncommitted ? ', on uncommitted changes' : ''
  } catch (error) {
    return ` (not saved yet: ${messageOf(error)})`
  }
}

function trySaveLogs(file: SoakFile, run: Run): string {
  try {
    return saveLogs(file, run)
  } catch (error) {
    return `not saved: ${messageOf(error)}`
  }
}

function leftOver(seconds: readonly number[], { signal }: Soak): string {
  const shortest = `The shortest takes about ${minutes(Math.min(...seconds))}.`
  return `Files left: ${seconds.length}. ${signal.aborted ? 'The soak was interrupted.' : shortest}`
}
