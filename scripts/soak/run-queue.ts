import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { messageOf } from '../../src/base/errors.ts'
import { mapLimit } from '../../src/base/pool.ts'
import { keep } from '../../test/e2e/support/place.ts'
import { readLedger, saveResults } from './checkout.ts'
import {
  choicesOfLane,
  type Entry,
  expectedSeconds,
  firstThatFits,
  inheritsCluster,
  limitedBy,
  type SoakFile,
} from './ledger.ts'
import { runIn } from './processes.ts'
import { envOf, type FileResult, type Run, runFile, saveLogs } from './run-file.ts'
import { measureLanes } from './speed.ts'

interface Soak extends Run {
  /** The checkout that has the ledger. */
  checkout: string
  /** Since the start of this process. Infinite without `--for`. */
  budgetSeconds: number
  /** No two files run at once. */
  isSerial: boolean
}

const preparation = [
  ['./holdfast', '--install-only'],
  ['node', 'src/cli/main.ts', 'assets', 'fetch'],
  ['node', 'scripts/install-for-tests.ts'],
]

const failedBefore = ', but it has failed on this code before'

const minutes = (seconds: number): string => `${(seconds / 60).toFixed(1)} min`

/** Runs the files that fit, saves the ledger after each, and prints a summary. @returns whether nothing failed */
export async function runQueue(files: readonly SoakFile[], soak: Soak): Promise<boolean> {
  const ledger = readLedger(soak.checkout)
  const queue = new Set(files)
  const next = (among: readonly SoakFile[]): SoakFile | undefined =>
    soak.signal.aborted ? undefined : firstThatFits(among, ledger, soak.budgetSeconds - process.uptime())
  const results: Record<string, Entry> = {}
  const summary: string[] = []
  const lastFileOf = new Map<Run, SoakFile>()
  let isOk = true
  let saving = Promise.resolve('')

  /** @returns whether it left its cluster in order */
  async function runOne(file: SoakFile, run: Run): Promise<boolean> {
    console.log(`\n== ${file.path} (about ${minutes(expectedSeconds(file, ledger))})`)
    const result = await runFile(file, run)
    if (!result) {
      queue.add(file)
      return false
    }
    saving = saving.then(() => record(file, result, results, soak))
    const note = await saving
    isOk &&= result.outcome !== 'failed' && note !== failedBefore
    const logs = result.outcome === 'failed' ? `\n  Logs: ${trySaveLogs(file, run)}` : ''
    summary.push(`${file.path}: ${result.outcome} after ${minutes(result.details.seconds)}${note}${logs}`)
    console.log(summary.at(-1))
    return result.outcome !== 'failed'
  }

  /** Runs files one after the other while there is a choice, and then removes their clusters. */
  async function runAll(run: Run, choose: (lastPassed?: SoakFile) => SoakFile | undefined): Promise<void> {
    let lastPassed: SoakFile | undefined
    let mayHaveClusters = false
    try {
      for (let file = choose(); file; file = choose(lastPassed)) {
        if (mayHaveClusters && !inheritsCluster(file, lastPassed)) {
          await removeClusters(run)
          mayHaveClusters = false
          // That took time, so choose again.
          continue
        }
        queue.delete(file)
        lastFileOf.set(run, file)
        mayHaveClusters = true
        lastPassed = (await runOne(file, run)) ? file : undefined
      }
    } finally {
      lastFileOf.delete(run)
      if (mayHaveClusters && !keep) await removeClusters(run)
    }
  }

  async function runLane(choices: () => SoakFile[]): Promise<void> {
    const run = { ...soak, scratch: makeLaneFolder(), isLane: true }
    const running = (): SoakFile[] =>
      [...lastFileOf].flatMap(([other, file]) => (other === run ? [] : [file]))
    await runAll(run, (lastPassed) => next(choicesOfLane(choices(), lastPassed, running())))
    rmSync(run.scratch, { recursive: true, force: true })
  }

  /** Runs all files that get as many lanes as `first`. */
  async function runGroup(first: SoakFile, hostLanes: number): Promise<void> {
    const lanesOf = ({ mostLanes }: SoakFile): number => Math.min(hostLanes, mostLanes)
    const lanes = lanesOf(first)
    const choices = (): SoakFile[] => [...queue].filter((file) => lanesOf(file) === lanes)
    if (lanes === 1 || choices().length === 1) return runAll(soak, () => next(choices()))
    console.log(`\nUp to ${lanes} files run at a time.`)
    await mapLimit(Array.from({ length: lanes }), lanes, () => runLane(choices))
  }

  try {
    if (next(files)) await prepare(soak)
    // Only now are the machines of a killed soak gone, which would slow the sample.
    const hostLanes = files.length > 1 && !soak.isSerial && !keep ? measureLanes() : 1
    for (let file = next([...queue]); file; file = next([...queue])) await runGroup(file, hostLanes)
    const left = [...queue].map((file) => expectedSeconds(file, ledger))
    if (left.length > 0) summary.push(leftOver(left, soak))
  } finally {
    console.log(`\n${summary.join('\n')}`)
  }
  return isOk
}

/** Its path is short, because SSH's sockets are below it. After a kill, scripts/clean-leftovers.ts finds it. */
function makeLaneFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'hf-test-'))
  writeFileSync(join(folder, 'owner'), String(process.pid))
  // Some tests run the project as another user.
  chmodSync(folder, 0o755)
  return folder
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

async function removeClusters(run: Run): Promise<void> {
  if ((await runIn(run.root, ['node', 'scripts/soak/remove-clusters.ts'], { env: envOf(run) })) !== 0)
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
    if (readLedger(checkout)[path]?.result !== outcome) return failedBefore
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
