import { decisiveLine, fatalError, lastError } from '../../agent/settings/log-tail.ts'
import type { Log } from '../../core/diagnosis/facts.ts'

/** Reduces the logs of units and static pods to the lines that a diagnosis needs. Pure. */

/** Logs are redacted before a line is shortened, which could leave half of a secret. */
export type Redact = (text: string) => string

export interface LogLine {
  atSeconds: number
  text: string
}

const max = { lineLength: 4_000, errors: 12 }
/** An apiserver without etcd exits after 20 s. */
const startupSeconds = 30
/** kubelet's longest backoff, and one more run. */
const backoffSeconds = 360

const bounded = (line: string): string =>
  line.length > max.lineLength ? line.slice(0, line.lastIndexOf(' ', max.lineLength) + 1) : line

/** The output of `journalctl --output=short-unix`. */
export const journalLines = (text: string, redact: Redact): LogLine[] =>
  redact(text.split('\n').map(bounded).join('\n'))
    .split('\n')
    .flatMap((line) => {
      const [, at, message = ''] = /^(\d+\.\d+) \S+ \S+: (.*)/.exec(line) ?? []
      return at ? { atSeconds: Number(at), text: message } : []
    })

/** Each line of a container's log begins with its time, its stream and a flag. */
export const containerLines = (text: string, redact: Redact): LogLine[] =>
  redact(text.split('\n').map(bounded).join('\n'))
    .split('\n')
    .flatMap((line) => {
      const [, at = '', message = ''] = /^(\d{4}-\S+) std\w+ \S ?(.*)/.exec(line) ?? []
      return Date.parse(at) ? { atSeconds: Date.parse(at) / 1000, text: message } : []
    })

export const since = (seconds: number, lines: readonly LogLine[]): string[] =>
  lines.flatMap(({ atSeconds, text }) => (atSeconds >= seconds ? text : []))

/** etcd logs these as warnings. */
const notable =
  /permanently removed|etcdserver: |decrypt|unable to transform|no space left|read-only file system|cluster ID mismatch/

function errorsIn(lines: readonly string[]): string[] {
  const all = lines.flatMap((line) => lastError([line]) || (notable.test(line) ? decisiveLine([line]) : []))
  const distinct = [...new Map(all.toReversed().map((one) => [one.replaceAll(/\d+/g, ''), one])).values()]
  // While the API is down, every client repeats that in many words.
  const isNoise = (error: string): number => Number(/connection refused/.test(error))
  const kept = distinct.toSorted((one, other) => isNoise(one) - isNoise(other)).slice(0, max.errors)
  return distinct.filter((one) => kept.includes(one)).toReversed()
}

const isFromSystemd = (line: string): boolean =>
  /^(\S+\.service: |(Start|Stopp|Failed to start|Dependency failed)\w* )/.test(line)
const restart = /\.service: Scheduled restart job/

/** A service that has just been restarted may run for a few seconds before it fails again. */
export const isRestarting = (lines: readonly LogLine[], nowSeconds: number): boolean =>
  since(nowSeconds - 8, lines).some((line) => restart.test(line))

/** What the last run that failed has said, or else what systemd says about it. */
function exitOf(lines: readonly string[]): string {
  const end = lines.findLastIndex((line) => /\.service: Failed with result/.test(line))
  const run =
    end < 0
      ? lines
      : lines.slice(lines.slice(0, end).findLastIndex((line) => restart.test(line)) + 1, end + 1)
  const own = decisiveLine(run.filter((line) => !isFromSystemd(line)))
  const reasons = run.filter((line) =>
    /\.service: (Failed (?!with)|.* (exited|timed out)|.*oom-kill)/.test(line),
  )
  return (
    reasons.find((line) => /oom-kill|timed out|Control process/.test(line)) ?? (own || (reasons[0] ?? ''))
  )
}

export const unitLog = (lines: readonly LogLine[], isCrashing: boolean, nowSeconds: number): Log => ({
  crash: isCrashing ? exitOf(since(0, lines)).slice(0, 500) : '',
  errors: errorsIn(since(isCrashing ? 0 : nowSeconds - backoffSeconds, lines)),
})

interface PodRuns {
  /** The newest two, the current one first. */
  runs: readonly (readonly LogLine[])[]
  isRunning: boolean | undefined
  /** Earlier lines are about another manifest. */
  changedSeconds: number
}

/** A pod that runs has recovered from its last crash once it has outlived its startup. */
export function podLog(
  { runs: [current = [], previous = []], isRunning, changedSeconds }: PodRuns,
  nowSeconds: number,
): Log {
  const isYoung = since(nowSeconds - startupSeconds, current).length === current.length
  const from = isRunning === false ? changedSeconds : Math.max(changedSeconds, nowSeconds - backoffSeconds)
  const lines = since(from, [...(isYoung ? previous : []), ...current])
  // runc writes this if the program itself cannot be run.
  return {
    crash: fatalError(lines) || (lines.findLast((line) => /^exec \S+: /.test(line)) ?? ''),
    errors: errorsIn(lines),
  }
}

/** The last thing that kubelet has said about this pod, if it matches. */
export function kubeletSays(lines: readonly string[], about: string, pattern: RegExp): string | undefined {
  const line = lines.findLast((one) => one.includes(about) && pattern.test(one))
  return pattern
    .exec(line ?? '')?.[0]
    .replaceAll(/\\+"|"/g, '')
    .replaceAll(
      /rpc error: code = \w+ desc = |Failed to create sandbox for pod \S+ |\b[\da-f]{32,}\b| pod=.*/g,
      '',
    )
    .slice(0, 700)
}
