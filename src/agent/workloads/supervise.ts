import { rmSync } from 'node:fs'
import { createServer, type Socket } from 'node:net'
import { totalmem } from 'node:os'
import { isDeepStrictEqual } from 'node:util'
import { messageOf } from '../../base/errors.ts'
import { readLines } from '../../base/system/http.ts'
import { workloadsPart } from '../../state/store/heartbeats.ts'
import type { Gate } from '../actions/gate.ts'
import { command } from '../command.ts'
import { writeIfChanged } from '../files.ts'
import { every } from '../tick.ts'
import type { WorkloadsContext } from './context.ts'
import {
  type Assignment,
  binSize,
  lineOf,
  type Orders,
  type Report,
  reportEveryMs,
  workloadsSocket,
} from './protocol.ts'

/** The agent's handle on the workloads process. Nothing here waits for that process or throws. */
export interface Workloads {
  /** Changes its orders. The first call starts the process, so a booting machine spends nothing on it before. */
  assign(change: Assignment): void
  /** What it last reported about `brokenNodes`. Empty while it is not responding. */
  losses(): NonNullable<Report['losses']>
}

interface Supervision {
  control: ProcessControl
  socketPath: string
  pollIntervalMs: number
  now(): number
}

const lossesValidMs = 30_000

/** The workloads process as a systemd unit, which is restarted whenever it exits. */
const workloadsProcess: ProcessControl = {
  async start() {
    await writeIfChanged(`${unitFolder}/${unit}`, workloadsUnit(totalmem()), 0o644)
    await command('systemctl', ['start', '--no-block', unit])
  },
  async kill() {
    await command('systemctl', ['kill', '--signal=KILL', unit])
  },
}

const defaults: Supervision = {
  control: workloadsProcess,
  socketPath: workloadsSocket,
  pollIntervalMs: reportEveryMs,
  now: () => performance.now(),
}

/** Gives the workloads process its orders, passes its reasons on to the heartbeat, and restarts it if it hangs. */
export function superviseWorkloads(
  { identity, cluster, reportWaiting }: Pick<WorkloadsContext, 'identity' | 'cluster' | 'reportWaiting'>,
  gate: Gate,
  { control, socketPath, pollIntervalMs, now }: Supervision = defaults,
): Workloads {
  let orders: Orders | undefined
  let peer: Socket | undefined
  let signs: Signs = { heardMs: 0, isConnected: false, endedMs: [] }
  let report: Report = { waiting: {} }
  let reported: Record<string, string> = {}
  let notStarted: string | undefined

  function send(): void {
    // A process that hangs reads nothing, and its orders would pile up here.
    if (orders && peer && !peer.writableNeedDrain) peer.write(lineOf(orders))
  }

  async function serve(socket: Socket): Promise<void> {
    peer?.destroy()
    peer = socket
    try {
      for await (const line of readLines(socket)) {
        report = JSON.parse(line) as Report
        binSize.current = report.binSize
        signs = { ...signs, heardMs: now(), isConnected: true }
        notStarted = undefined
        send()
        reportChanges()
      }
    } finally {
      if (peer === socket) {
        peer = undefined
        report = { waiting: {} }
        binSize.current = undefined
        signs = { ...signs, isConnected: false, endedMs: [...signs.endedMs.slice(-1), now()] }
        reportChanges()
      }
    }
  }

  /** Reports only changes, because each report makes the agent read the state store again. */
  function reportChanges(): void {
    const trouble = notStarted ?? evaluateHealth(signs, now()).trouble
    const next = Object.fromEntries([
      ...(trouble ? [[workloadsPart, trouble] as const] : []),
      ...Object.entries(report.waiting).map(([part, why]) => [`${workloadsPart}: ${part}`, why] as const),
    ])
    for (const part of Object.keys({ ...reported, ...next }))
      if (reported[part] !== next[part]) reportWaiting(part, next[part])
    reported = next
  }

  async function start({ kill = false } = {}): Promise<void> {
    // This fails if there is no process.
    if (kill) await control.kill().catch(() => {})
    notStarted = await control.start().then(
      () => undefined,
      (error: unknown) => `the process cannot be started: ${messageOf(error)}`,
    )
  }

  function check(): void {
    const hung = { reason: 'it is not responding', act: () => start({ kill: true }) }
    const remedy = evaluateHealth(signs, now()).restart ? hung : undefined
    // The process is reported below either way.
    gate.attempt('restart-workloads', remedy).catch(() => {})
    if (notStarted) void start()
    reportChanges()
  }

  function begin(): void {
    signs = { ...signs, heardMs: now() }
    rmSync(socketPath, { force: true })
    createServer((socket) => void serve(socket).catch(() => socket.destroy()))
      .on('error', (error) => reportWaiting('socket for workloads', messageOf(error)))
      .listen(socketPath)
      .unref()
    every(pollIntervalMs, check)
    void start()
  }

  return {
    losses: () => (now() - signs.heardMs < lossesValidMs ? (report.losses ?? {}) : {}),
    assign(change) {
      const before = orders
      orders = { identity, cluster, ...before, ...change }
      if (!before) begin()
      else if (!isDeepStrictEqual(before, orders)) send()
    },
  }
}

const unit = 'holdfast-workloads.service'
/** Empty after a boot, so that only the agent starts the process. systemd reads a new unit without a reload. */
const unitFolder = '/run/systemd/system'

/** Each of V8's optimizing compilers costs about 10 MB. Without them, lists and policies take about 50% more CPU. */
export const workloadsNodeFlags = [
  '--optimize-for-size',
  '--no-maglev',
  '--no-opt',
  '--expose-gc',
  '--v8-pool-size=1',
]

/**
 * How systemd runs the workloads process. Its heap may grow to a quarter of the machine's memory. When memory runs out,
 * the kernel kills it after most pods, but before the agent and the control plane. It also yields CPU time to them.
 */
const workloadsUnit = (memoryBytes: number): string => `[Unit]
Description=Holdfast workloads: policies, Services, claims and add-ons
StartLimitIntervalSec=0

[Service]
Environment=NODE_ENV=production MALLOC_ARENA_MAX=1 MALLOC_TRIM_THRESHOLD_=65536 UV_THREADPOOL_SIZE=2
ExecStart=/opt/holdfast/node ${workloadsNodeFlags.join(' ')} --max-old-space-size=${Math.max(256, Math.floor(memoryBytes / 2 ** 22))} /opt/holdfast/agent.cjs workloads
Restart=always
RestartSec=2
OOMScoreAdjust=100
Nice=5
`

interface ProcessControl {
  /** Does nothing if it is already running. */
  start(): Promise<void>
  kill(): Promise<void>
}

/** Evaluates the workloads process's health from its reports. Pure. Times are milliseconds on one clock. */

export interface Signs {
  /** Its last report, or the moment when the agent started it. */
  heardMs: number
  isConnected: boolean
  /** When it exited, oldest first. */
  endedMs: readonly number[]
}

interface Verdict {
  /** For `validate`; undefined if the process is healthy. */
  trouble?: string
  restart: boolean
}

/** Long enough for a busy machine to start the process, or to compute large policies. */
const unresponsiveMs = 15_000
const hungMs = 60_000
/** Exits that follow each other this closely are a crash loop. */
const loopMs = 60_000

export function evaluateHealth({ heardMs, isConnected, endedMs }: Signs, nowMs: number): Verdict {
  const restart = nowMs - heardMs > hungMs
  if (nowMs - heardMs > unresponsiveMs)
    return { trouble: isConnected ? 'the process is not responding' : 'the process is not running', restart }
  const [last = Number.NEGATIVE_INFINITY, before = Number.NEGATIVE_INFINITY] = endedMs.toReversed()
  if (nowMs - last < loopMs && last - before < loopMs)
    return { trouble: 'the process keeps crashing', restart }
  return !isConnected && last >= heardMs ? { trouble: 'the process has exited', restart } : { restart }
}
