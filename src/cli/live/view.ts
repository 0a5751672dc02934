import type { ProgressEvent, Report } from '../../base/events.ts'
import { nowMs } from '../../features/drills/clock.ts'
import type { DrillMoment } from '../../features/drills/drill.ts'
import type { Io } from '../io.ts'
import { plainEveryMs, plainRepeatMs } from '../render.ts'
import { linesOf, toText } from './lines.ts'
import { type Counters, newMemory, type Scene, type SceneMemory, sceneOf } from './scene.ts'

/** Shows a running drill. Pass `watch` and `report` to the drill and call `close` at the end. */
export interface LiveView {
  watch(moment: DrillMoment): void
  report: Report
  /** Draws the last observation once more and leaves it on the screen. */
  close(): void
}

const redrawMs = 250
const cellMs = 500

/**
 * On a terminal, redraws one part of the screen. Otherwise prints a plain line when a phase begins, and at most
 * every ten seconds when something changed during it. After a minute without a change, it says what it waits on.
 * Prints nothing with HOLDFAST_QUIET, and no colours with NO_COLOR (https://no-color.org).
 */
export function createLiveView(
  io: Pick<Io, 'err' | 'terminal' | 'columns' | 'env' | 'event'>,
  options: { title: string; now?: () => number },
): LiveView {
  if (io.event) return { watch: () => {}, report: io.event, close: () => {} }
  if (io.env['HOLDFAST_QUIET']) return { watch: () => {}, report: () => {}, close: () => {} }
  const now = options.now ?? nowMs
  const memory = newMemory(now())
  return io.terminal
    ? terminalView(io, options.title, memory, now)
    : plainView(io, options.title, memory, now)
}

type Output = Pick<Io, 'err' | 'columns' | 'env'>

function terminalView(io: Output, title: string, memory: SceneMemory, now: () => number): LiveView {
  const columns = Math.min(io.columns, 100)
  const colour = !io.env.NO_COLOR
  let last: DrillMoment | undefined
  let drawn = 0
  let timer: NodeJS.Timeout | undefined

  const draw = (settled = ''): void => {
    const up = drawn > 0 ? `\u001b[${drawn}A\u001b[J` : ''
    const lines = last
      ? linesOf(sceneOf(last, memory, now(), { title, cells: stripCells(columns), cellMs }))
      : []
    drawn = lines.length
    // One write per frame, so that the user never sees half a frame.
    io.err(up + settled + lines.map((line) => `${toText(line, { colour, columns })}\n`).join(''))
  }
  return {
    watch(moment) {
      last = moment
      timer ??= setInterval(draw, redrawMs).unref()
      draw()
    },
    report: (event) => {
      const text = eventText(event)
      if (text) draw(`${toText([{ text, style: 'plain' }], { colour: false, columns })}\n`)
    },
    close() {
      clearInterval(timer)
      timer = undefined
      if (last) {
        draw()
        io.err('\n')
      }
      drawn = 0
      last = undefined
    },
  }
}

/** As many cells as fit next to the text, up to half a minute. */
const stripCells = (columns: number): number => Math.max(10, Math.min(56, columns - 40))

function plainView(io: Output, title: string, memory: SceneMemory, now: () => number): LiveView {
  let printed = { key: '', phase: '', atMs: Number.NEGATIVE_INFINITY }
  let last: Scene | undefined
  const print = (text: string): void =>
    io.err(`${((now() - memory.startedMs) / 1000).toFixed(1).padStart(6)}s  ${text}\n`)
  const flush = (force: boolean): void => {
    if (!last) return
    const { key, text } = summaryOf(last)
    const isDue = force || last.phase !== printed.phase || now() - printed.atMs >= plainEveryMs
    const isStalled = key === printed.key && !force && now() - printed.atMs >= plainRepeatMs
    if (!isStalled && (key === printed.key || !isDue)) return
    printed = { key, phase: last.phase, atMs: now() }
    print(
      isStalled && last.missing.length > 0 ? `${last.phase}: waiting on ${last.missing.join('; ')}` : text,
    )
  }
  return {
    watch(moment) {
      last = sceneOf(moment, memory, now(), { title, cells: 1, cellMs })
      flush(false)
    },
    report: (event) => {
      const text = eventText(event)
      if (text) print(text)
    },
    close: () => flush(true),
  }
}

/** Steps get a line when they start or fail. The view itself shows their progress. */
function eventText(event: ProgressEvent): string | undefined {
  switch (event.type) {
    case 'step-started':
      return `  ${event.title} …`
    case 'step-failed':
      return `✗ ${event.error}`
    case 'note':
      return `  ${event.message}`
    case 'warning':
      return `Warning: ${event.message}`
    default:
      return undefined
  }
}

/** A one-line summary of a scene. A new line is worth printing only when `key` changes. */
export function summaryOf(scene: Scene): { key: string; text: string } {
  const etcd = scene.etcds.map((name) => {
    const status = scene.etcd[name]
    return status
      ? `etcd ${name} ${status.healthy} of ${status.voters} voters`
      : `etcd ${name} is unreachable`
  })
  const machines = scene.masters
    .filter((master) => master.state !== 'running')
    .map((master) => `${master.machine} ${master.state}`)
  const facts = [...etcd, quorumWords(scene.mayLose), ...machines]
  const application = scene.application ? `; application: ${countersWords(scene.application.counters)}` : ''
  return {
    key: [scene.phase, ...facts, ...scene.masters.map((master) => master.machine), scene.counters.lost].join(
      '|',
    ),
    text: `${scene.phase}: ${facts.join(', ')}; ${countersWords(scene.counters)}${application}`,
  }
}

function countersWords({ sent, failed, longestGapMs, lost }: Counters): string {
  const counted = lost === undefined ? '' : `, ${lost} lost`
  return `${sent} sent, ${failed} failed, longest gap ${(longestGapMs / 1000).toFixed(2)} s${counted}`
}

function quorumWords(mayLose: number | undefined): string {
  if (mayLose === undefined) return 'quorum unknown'
  return mayLose < 0 ? 'quorum lost' : `can lose ${mayLose} more`
}
