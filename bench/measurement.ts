import type { ChildProcessByStdio } from 'node:child_process'
import type { Readable } from 'node:stream'

/** One line of the table: what was measured, every value, and the bound that must hold. */
export interface Figure {
  name: string
  unit: 's' | 'ms' | 'MB' | '%' | 'times' | ''
  values: number[]
  /** Which of the values is judged. */
  judged: 'median' | 'worst'
  /** Missing it fails the bench. Without one it is shown for comparison only. */
  atMost?: number
  /** The page shows whether it is reached. It does not affect the exit code. */
  goal?: number
  /** For a count of failed requests: when and why each one failed. */
  reasons?: string[] | undefined
}

export interface Measurement {
  readonly name: string
  readonly title: string
  /** It ignores `--rounds`. */
  readonly runsOnce?: boolean
  /** It measures this checkout's modules, and not the executable. */
  readonly runsSource?: boolean
  run(bench: Bench): Promise<Figure[]>
}

/** What every measurement works with. */
export interface Bench {
  /** How many values make a median. */
  rounds: number
  /** A folder of the bench's own: never the user's home. */
  folder: string
  cluster: string
  /** For how long the agent is watched; seconds. */
  idleSeconds: number
  /** How long each timed `up` of this run took. */
  upSeconds: number[]
  say(text: string): void
  /** The released executable for this computer. */
  executable: string
  /** It runs the commit that `--against` names. */
  isRival?: boolean
  /** Its assets, if they are not in the user's cache. */
  cache: string | undefined
  /** Runs it under the bench's own home. */
  holdfast(args: readonly string[], options?: { timeoutMs?: number; mayFail?: boolean }): Promise<CommandRun>
  /** Runs another program with the same home and kubeconfig. */
  program: Bench['holdfast']
  /** Like `holdfast`, for a command that runs until it is ended. */
  start(args: readonly string[]): ChildProcessByStdio<null, Readable, null>
  /** Starts the bench's cluster if necessary. Most measurements share it. */
  ensureCluster(): Promise<void>
  deleteCluster(name?: string): Promise<void>
}

export interface CommandRun {
  stdout: string
  stderr: string
  exitCode: number
  seconds: number
  /** When its progress first had this text; NaN if it never did. */
  secondsUntil(text: string): number
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b)
  const middle = Math.floor(sorted.length / 2)
  const upper = sorted[middle] ?? Number.NaN
  return sorted.length % 2 ? upper : (upper + (sorted[middle - 1] ?? Number.NaN)) / 2
}

/** NaN (nothing was measured) never holds a bound. */
export const judgedValue = ({ values, judged }: Figure): number =>
  judged === 'median' ? median(values) : values.length > 0 ? Math.max(...values) : Number.NaN

export const holds = (figure: Figure): boolean =>
  figure.atMost === undefined || judgedValue(figure) <= figure.atMost

export const reachesGoal = (figure: Figure): boolean =>
  figure.goal === undefined || judgedValue(figure) <= figure.goal

/** The ratio of two medians. */
export const ratio = (name: string, one: number[], other: number[], atMost?: number): Figure => ({
  name,
  unit: 'times',
  values: [median(one) / median(other)],
  judged: 'median',
  atMost,
})

/** Holdfast aims for half of another tool's time. The ratio also depends on the host's speed, so it is no bound. */
export const besidePeer = (name: string, ours: number[], theirs: number[]): Figure => ({
  ...ratio(name, ours, theirs),
  goal: 0.5,
})

export const besideKubeadm = (what: string, ours: number[], theirs: number[]): Figure[] => [
  { name: `Holdfast, ${what}`, unit: 's', values: ours, judged: 'median' },
  { name: 'kubeadm, excluding operator response time', unit: 's', values: theirs, judged: 'median' },
  besidePeer('ratio of the medians, Holdfast to kubeadm', ours, theirs),
]

/** Another commit's rounds are only compared with this commit's, so they skip the peer. */
export const timePeer = async ({ isRival }: Bench, time: () => Promise<number>): Promise<number> =>
  isRival ? Number.NaN : time()

/** A median of seconds, without a bound. */
export const inSeconds = (name: string, values: number[]): Figure => ({
  name,
  unit: 's',
  values,
  judged: 'median',
})

/** The same measurement with few and with many of something, and how much it may grow. */
export const growth = (
  what: string,
  [small, large]: [number[], number[]],
  {
    few,
    many,
    of,
    unit,
    atMost,
  }: { few: number; many: number; of: string; unit: Figure['unit']; atMost: number },
): Figure[] => [
  { name: `${what}, ${few} ${of}`, unit, values: small, judged: 'median' },
  { name: `${what}, ${many} ${of}`, unit, values: large, judged: 'median' },
  ratio(`${what}, ratio of the medians`, large, small, atMost),
]
