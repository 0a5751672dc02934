import { rmSync } from 'node:fs'
import { createServer, type Socket } from 'node:net'
import { isDeepStrictEqual } from 'node:util'
import { messageOf } from '../../base/errors.ts'
import { readLines } from '../../base/system/http.ts'
import { workloadsPart } from '../../state/store/heartbeats.ts'
import type { WorkloadsContext } from './context.ts'
import { judge, type Signs } from './health.ts'
import {
  type Assignment,
  lineOf,
  type Orders,
  type Report,
  reportEveryMs,
  workloadsSocket,
} from './protocol.ts'
import { type ProcessControl, workloadsProcess } from './unit.ts'

/** The agent's handle on the workloads process. Nothing here waits for that process or throws. */
export interface Workloads {
  /** Changes its orders. The first call starts the process, so a booting machine spends nothing on it before. */
  assign(change: Assignment): void
  /** What it last reported about `brokenNodes`. Nothing while it is silent. */
  losses(): NonNullable<Report['losses']>
}

export interface Supervision {
  control: ProcessControl
  socketPath: string
  lookEveryMs: number
  now(): number
}

const lossesValidMs = 30_000

const usual: Supervision = {
  control: workloadsProcess,
  socketPath: workloadsSocket,
  lookEveryMs: reportEveryMs,
  now: () => performance.now(),
}

/** Gives the workloads process its orders, passes its reasons on to the heartbeat, and restarts it if it hangs. */
export function superviseWorkloads(
  { identity, cluster, say }: Pick<WorkloadsContext, 'identity' | 'cluster' | 'say'>,
  { control, socketPath, lookEveryMs, now }: Supervision = usual,
): Workloads {
  let orders: Orders | undefined
  let peer: Socket | undefined
  let signs: Signs = { heardMs: 0, isConnected: false, endedMs: [] }
  let report: Report = { waiting: {} }
  let said: Record<string, string> = {}
  let startedMs = 0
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
        signs = { ...signs, heardMs: now(), isConnected: true }
        notStarted = undefined
        send()
        tell()
      }
    } finally {
      if (peer === socket) {
        peer = undefined
        report = { waiting: {} }
        signs = { ...signs, isConnected: false, endedMs: [...signs.endedMs.slice(-1), now()] }
        tell()
      }
    }
  }

  /** Only changes: every reason makes the agent read the state store again. */
  function tell(): void {
    const trouble = notStarted ?? judge(signs, now()).trouble
    const next = Object.fromEntries([
      ...(trouble ? [[workloadsPart, trouble] as const] : []),
      ...Object.entries(report.waiting).map(([part, why]) => [`${workloadsPart}: ${part}`, why] as const),
    ])
    for (const part of Object.keys({ ...said, ...next })) if (said[part] !== next[part]) say(part, next[part])
    said = next
  }

  async function start({ kill = false } = {}): Promise<void> {
    startedMs = now()
    // This fails if there is no process.
    if (kill) await control.kill().catch(() => {})
    notStarted = await control.start().then(
      () => undefined,
      (error: unknown) => `the process cannot be started: ${messageOf(error)}`,
    )
  }

  function look(): void {
    // After a restart, the process gets the same time again.
    const { restart } = judge({ ...signs, heardMs: Math.max(signs.heardMs, startedMs) }, now())
    if (restart || notStarted) void start({ kill: restart })
    tell()
  }

  function begin(): void {
    signs = { ...signs, heardMs: now() }
    rmSync(socketPath, { force: true })
    createServer((socket) => void serve(socket).catch(() => socket.destroy()))
      .on('error', (error) => say('socket for workloads', messageOf(error)))
      .listen(socketPath)
      .unref()
    setInterval(look, lookEveryMs).unref()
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
