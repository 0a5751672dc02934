/** Judges the workloads process by its reports. Pure. Times are milliseconds on one clock. */

export interface Signs {
  /** Its last report, or the moment when the agent started it. */
  heardMs: number
  isConnected: boolean
  /** When it ended, the latest last. */
  endedMs: readonly number[]
}

export interface Verdict {
  /** For `validate`; undefined if the process works. */
  trouble?: string
  restart: boolean
}

/** Long enough for a busy machine to start the process, or to compute large policies. */
const silentMs = 15_000
const hungMs = 60_000
/** Ends that follow each other this closely are a crash loop. */
const loopMs = 60_000

export function judge({ heardMs, isConnected, endedMs }: Signs, nowMs: number): Verdict {
  const restart = nowMs - heardMs > hungMs
  if (nowMs - heardMs > silentMs)
    return { trouble: isConnected ? 'the process hangs' : 'the process is not running', restart }
  const [last = Number.NEGATIVE_INFINITY, before = Number.NEGATIVE_INFINITY] = endedMs.toReversed()
  if (nowMs - last < loopMs && last - before < loopMs)
    return { trouble: 'the process keeps crashing', restart }
  return !isConnected && last >= heardMs ? { trouble: 'the process has ended', restart } : { restart }
}
