import type { Io } from '../../src/cli/io.ts'

/**
 * Output to a terminal with its times, in the asciicast v2 format (https://docs.asciinema.org/manual/asciicast/v2/).
 */
export interface Recording {
  width: number
  height: number
  title: string
  /** Seconds since the start, and the output. */
  events: [seconds: number, data: string][]
}

type Screen = Pick<Io, 'out' | 'err' | 'terminal' | 'columns' | 'env'>

/**
 * Returns an `io` that records. It behaves like a terminal of fixed size with colours.
 * @param passOn also write to the original `io`
 */
export function recordIo<T extends Screen>(
  io: T,
  options: { title: string; width?: number; height?: number; now?: () => number; passOn?: boolean },
): { io: T; recording: Recording } {
  const now = options.now ?? (() => performance.now())
  const startedMs = now()
  const recording: Recording = {
    width: options.width ?? 96,
    height: options.height ?? 30,
    title: options.title,
    events: [],
  }
  const write =
    (original: (text: string) => void) =>
    (text: string): void => {
      recording.events.push([Math.round(now() - startedMs) / 1000, text])
      if (options.passOn) original(text)
    }
  const { NO_COLOR: _, ...env } = io.env
  return {
    io: { ...io, out: write(io.out), err: write(io.err), terminal: true, columns: recording.width, env },
    recording,
  }
}

export function recordingToAsciicast(recording: Recording): string {
  const { width, height, title, events } = recording
  const header = { version: 2, width, height, title, env: { TERM: 'xterm-256color' } }
  return `${[header, ...events.map(([at, data]) => [at, 'o', data])].map((line) => JSON.stringify(line)).join('\n')}\n`
}
