/** The ledger and the decisions based on it. Everything here is pure. */

/** The last complete run of one test file. */
export interface Entry {
  result: 'passed' | 'failed'
  /** When it ended, in ISO 8601 and UTC. */
  at: string
  commit: string
  /** Its inputs differed from that commit. */
  uncommitted?: true
  /** The commit of the freeze that the tested code contained. */
  freeze?: string
  /** Of the product alone, so a fix to a test does not change it. */
  sourceHash?: string
  inputHash: string
  seed?: number
  /** Includes creating the cluster, if this file did. */
  seconds: number
  /** Its share of them, if other files ran too. */
  ownSeconds?: number
  /** Of the whole host, because machines are not child processes of the test. */
  cpuSeconds: number
  /** Only after a failure, which ends a file early: how long its last pass took. */
  lastPassSeconds?: number
  /** The hashes of the inputs on which it has failed since the freeze. A second try on those counts as failed. */
  failedOn?: string[]
}

/** By the file's path in the project. */
export type Ledger = Readonly<Record<string, Entry>>

export interface SoakFile {
  path: string
  area: string
  /** Its position in the order of all areas and their files. */
  position: number
  sourceHash: string
  inputHash: string
  /** How many files may run at once while it does. */
  mostLanes: number
  /** It uses the cluster that the files of its area share. */
  sharesCluster: boolean
  /** The expected duration until it has passed once. */
  estimatedSeconds: number
}

/** The most urgent first. */
export const statuses = ['failed', 'never-ran', 'passed-earlier', 'passed'] as const
export type Status = (typeof statuses)[number]

export function statusOf({ path, inputHash }: SoakFile, ledger: Ledger): Status {
  const entry = ledger[path]
  if (!entry) return 'never-ran'
  if (entry.result === 'failed' || entry.failedOn?.includes(inputHash)) return 'failed'
  return entry.inputHash === inputHash && !entry.uncommitted ? 'passed' : 'passed-earlier'
}

export function byStatus(files: readonly SoakFile[], ledger: Ledger): Record<Status, string[]> {
  const found: Record<Status, string[]> = { passed: [], 'passed-earlier': [], failed: [], 'never-ran': [] }
  for (const file of files) found[statusOf(file, ledger)].push(file.path)
  return found
}

/** The files that have not passed on this code: failed ones, those that never ran, then the oldest passes. */
export function dueFiles(files: readonly SoakFile[], ledger: Ledger): SoakFile[] {
  const urgency = (file: SoakFile): number => statuses.indexOf(statusOf(file, ledger))
  const endedMs = ({ path }: SoakFile): number => Date.parse(ledger[path]?.at ?? '') || 0
  return files
    .filter((file) => statusOf(file, ledger) !== 'passed')
    .sort((a, b) => urgency(a) - urgency(b) || endedMs(a) - endedMs(b) || a.position - b.position)
}

export function expectedSeconds({ path, estimatedSeconds }: SoakFile, ledger: Ledger): number {
  const entry = ledger[path]
  if (entry?.result === 'passed') return entry.seconds
  return Math.max(entry?.seconds ?? 0, entry?.lastPassSeconds ?? estimatedSeconds)
}

/** The measured time of these files' last passes. In `asRun`, files that ran side by side count their shared time once. */
export function passSeconds(
  files: readonly Pick<SoakFile, 'path'>[],
  ledger: Ledger,
): { asRun: number; serial: number } {
  const total = { asRun: 0, serial: 0 }
  for (const entry of files.flatMap(({ path }) => ledger[path] ?? [])) {
    const seconds = entry.result === 'passed' ? entry.seconds : (entry.lastPassSeconds ?? 0)
    total.serial += seconds
    total.asRun += entry.result === 'passed' ? (entry.ownSeconds ?? seconds) : seconds
  }
  return total
}

export const hours = (seconds: number): string => (seconds / 3600).toFixed(1)

/** A file that does not fit does not hold up shorter ones behind it. */
export const firstThatFits = (
  queue: readonly SoakFile[],
  ledger: Ledger,
  secondsLeft: number,
): SoakFile | undefined => queue.find((file) => expectedSeconds(file, ledger) <= secondsLeft)

/**
 * Every file can create its own cluster, and can take over one from the files before it in its area. Nothing else is
 * safe: the last files of an area change theirs for good. A cluster that the file does not use would slow it down.
 * @param lastPassed the file that has just run, if it passed
 */
export const inheritsCluster = (file: SoakFile, lastPassed: SoakFile | undefined): boolean =>
  file.sharesCluster && lastPassed?.area === file.area && lastPassed.position < file.position

/**
 * The files that a lane may take, the best first. It keeps to its cluster, and leaves those of the other lanes to them.
 * @param running the last file of each other lane
 */
export function choicesOfLane(
  queue: readonly SoakFile[],
  lastPassed: SoakFile | undefined,
  running: readonly SoakFile[],
): SoakFile[] {
  const free = queue.filter((file) => !running.some((other) => inheritsCluster(file, other)))
  const heirs = free.filter((file) => inheritsCluster(file, lastPassed))
  return [...heirs.sort((a, b) => a.position - b.position), ...free]
}

function withHistory(entry: Entry, former: Entry | undefined): Entry {
  const failedOn = former?.freeze === entry.freeze ? former?.failedOn : undefined
  if (entry.result === 'passed' && !failedOn?.includes(entry.inputHash)) return { ...entry, failedOn }
  return {
    ...entry,
    result: 'failed',
    lastPassSeconds: former?.result === 'passed' ? former.seconds : former?.lastPassSeconds,
    failedOn: [...new Set([...(failedOn ?? []), entry.inputHash])],
  }
}

/** Each file keeps its newer entry. Files that no longer exist lose theirs. The result is sorted by path. */
export function merge(ledger: Ledger, results: Ledger, exists: (path: string) => boolean): Ledger {
  const merged = { ...ledger }
  for (const [path, entry] of Object.entries(results)) {
    const former = ledger[path]
    if (former && former.at >= entry.at) continue
    merged[path] = withHistory(entry, former)
  }
  return Object.fromEntries(
    Object.entries(merged)
      .filter(([path]) => exists(path))
      .sort(([a], [b]) => (a < b ? -1 : 1)),
  )
}

/** One test in vitest's JSON report. */
export interface Case {
  status: string
  fullName: string
}

export type Outcome = Entry['result'] | 'skipped'

/** The exit code also covers failed hooks and unhandled rejections. */
export function outcomeOf(exitCode: number | null, cases: readonly Case[]): Outcome {
  if (exitCode !== 0) return 'failed'
  return cases.some(({ status }) => status === 'passed') ? 'passed' : 'skipped'
}

/** Random tests have `SEED=N` or `seed N` in their names. The first of a range stands for all of it. */
export function seedOf(cases: readonly Case[]): number | undefined {
  const [, digits] = /(?:SEED=|\bseed )(\d+)/.exec(cases.map(({ fullName }) => fullName).join('\n')) ?? []
  return digits === undefined ? undefined : Number(digits)
}

/** Any other option of vitest may leave out tests, or change their verdict. */
const harmlessOption = /^--(reporter|bail|silent|(no-)?color|hideSkippedTests|logHeapUsage)(=|$)/
/** The first six shorten a search. A kept cluster or VM may come from other code, and a real AWS account skips faults. */
const limitingVariables = [
  'HEALING_RUNS',
  'HEALING_MINUTES',
  'SEEDS',
  'TRIAL_COUNT',
  'TRIAL_MINUTES',
  'TRIAL_ONLY',
  'HOLDFAST_E2E_KEEP',
  'HOLDFAST_TEST_VM',
  'HOLDFAST_TEST_AWS_BUCKET',
]

/** The option or variable that keeps a run's results out of the ledger. */
export const limitedBy = (options: readonly string[], env: NodeJS.ProcessEnv): string | undefined =>
  options.find((word) => word.startsWith('-') && !harmlessOption.test(word)) ??
  limitingVariables.find((name) => env[name])
