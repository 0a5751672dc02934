import type { ProgressEvent, Report } from '../base/events.ts'
import { type Colours, coloursFor } from './colours.ts'
import type { Io } from './io.ts'

const FRAMES = ['⠋', '⠙', '⠹', '⠸', '⠼', '⠴', '⠦', '⠧', '⠇', '⠏']
const FRAME_MS = 100
/** Without a terminal, the time between two lines about running steps. */
export const plainEveryMs = 10_000
/** Without a terminal, a wait is mentioned again after this much silence. */
export const plainRepeatMs = 60_000

export interface Renderer {
  report: Report
  /** Removes all spinners. Call this before printing anything else and at the end. */
  close(): void
}

/** Shows a spinner for each running step on a terminal, otherwise plain lines with the elapsed seconds. */
export function createRenderer(io: Io, now: () => number = Date.now): Renderer {
  if (io.event) return { report: io.event, close: () => {} }
  if (io.env['HOLDFAST_QUIET']) return { report: () => {}, close: () => {} }
  return io.terminal ? terminalRenderer(io, now) : plainRenderer(io, now)
}

interface RunningStep {
  title: string
  detail?: string
  startedMs: number
}

function plainRenderer(io: Io, now: () => number): Renderer {
  const running = new Map<string, RunningStep>()
  const startedMs = now()
  let printedMs = startedMs
  const print = (text: string) => {
    printedMs = now()
    io.err(`${((printedMs - startedMs) / 1000).toFixed(1).padStart(6)}s  ${text}\n`)
  }
  /** Steps whose detail has changed since it was printed. They are printed round-robin. */
  const changed = new Set<RunningStep>()
  const printProgress = () => {
    const [step = now() - printedMs >= plainRepeatMs ? [...running.values()].at(-1) : undefined] = changed
    if (!step) return
    changed.delete(step)
    print(`  ${step.title}: ${step.detail ?? 'still running'}`)
  }
  const timer = setInterval(printProgress, plainEveryMs).unref()
  const end = (id: string): RunningStep | undefined => {
    const step = running.get(id)
    running.delete(id)
    if (step) changed.delete(step)
    return step
  }
  const report = (event: ProgressEvent) => {
    switch (event.type) {
      case 'step-started':
        end(event.id)
        running.set(event.id, { title: event.title, startedMs: now() })
        return print(event.title)
      case 'step-progress': {
        const step = running.get(event.id)
        if (!step || step.detail === event.detail) return
        step.detail = event.detail
        changed.add(step)
        return
      }
      case 'step-finished': {
        const step = end(event.id)
        // A step that ends immediately needs no second line.
        if (!step || (now() - step.startedMs < 200 && !event.detail)) return
        return print(
          `✓ ${step.title}${event.detail ? `: ${event.detail}` : ''} (${elapsed(now() - step.startedMs)})`,
        )
      }
      case 'step-failed':
        return print(`✗ ${end(event.id)?.title ?? event.id}: ${event.error}`)
      case 'note':
        return print(event.message)
      case 'warning':
        return print(`Warning: ${event.message}`)
    }
  }
  return { report, close: () => clearInterval(timer) }
}

function terminalRenderer(io: Io, now: () => number): Renderer {
  const colours = coloursFor(io)
  const running = new Map<string, RunningStep>()
  let drawnLines = 0
  let timer: NodeJS.Timeout | undefined

  const clear = () => {
    // Move up to the first drawn line, then clear the rest of the screen.
    if (drawnLines > 0) io.err(`\u001b[${drawnLines}A\u001b[J`)
    drawnLines = 0
  }
  const draw = () => {
    clear()
    const frame = FRAMES[Math.floor(now() / FRAME_MS) % FRAMES.length] ?? ''
    const lines = [...running.values()].flatMap((step) => stepLines(step, frame, now(), io.columns, colours))
    if (lines.length > 0) io.err(`${lines.join('\n')}\n`)
    drawnLines = lines.length
  }
  const settle = (line: string) => {
    clear()
    io.err(`${line}\n`)
    draw()
  }
  const report = (event: ProgressEvent) => {
    switch (event.type) {
      case 'step-started':
        running.set(event.id, { title: event.title, startedMs: now() })
        timer ??= setInterval(draw, FRAME_MS).unref()
        return draw()
      case 'step-progress': {
        const step = running.get(event.id)
        if (step) step.detail = event.detail
        return
      }
      case 'step-finished': {
        const step = running.get(event.id)
        running.delete(event.id)
        if (!step) return
        const detail = event.detail ? `: ${event.detail}` : ''
        return settle(
          `${colours.green('✓')} ${step.title}${detail} ${colours.dim(elapsed(now() - step.startedMs))}`,
        )
      }
      case 'step-failed': {
        const title = running.get(event.id)?.title ?? event.id
        running.delete(event.id)
        return settle(`${colours.red('✗')} ${title}: ${event.error}`)
      }
      case 'note':
        return settle(event.message)
      case 'warning':
        return settle(`${colours.yellow('Warning:')} ${event.message}`)
    }
  }
  const close = () => {
    clear()
    running.clear()
    clearInterval(timer)
    timer = undefined
  }
  return { report, close }
}

/** No line is wider than the terminal, because a wrapped line could not be redrawn. */
function stepLines(
  step: RunningStep,
  frame: string,
  nowMs: number,
  columns: number,
  colours: Colours,
): string[] {
  const time = elapsed(nowMs - step.startedMs)
  const space = columns - time.length - 5
  const line = (title: string, detail = ''): string =>
    `${colours.cyan(frame)} ${title.slice(0, space)}${colours.dim(detail)} ${colours.dim(time)}`
  const { title, detail = '' } = step
  if (detail === '') return [line(title)]
  if (title.length + detail.length + 2 <= space) return [line(title, `: ${detail}`)]
  return [line(title), ...wrap(detail, columns - 5).map((part) => `    ${colours.dim(part)}`)]
}

/** At most three lines, broken between words if possible. */
function wrap(text: string, width: number): string[] {
  const lines = text.match(new RegExp(`.{1,${width}}(?= |$)|.{${width}}`, 'g')) ?? []
  const shown = lines.slice(0, 3).map((line) => line.trim())
  return lines.length > shown.length ? [...shown.slice(0, 2), `${shown[2]?.slice(0, width - 1)}…`] : shown
}

export function elapsed(ms: number): string {
  const seconds = ms / 1000
  if (seconds < 60) return `${seconds.toFixed(1)}s`
  return `${Math.floor(seconds / 60)}m${String(Math.floor(seconds % 60)).padStart(2, '0')}s`
}
