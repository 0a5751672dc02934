import { connect, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { readLines } from '../../base/system/http.ts'
import {
  binSize,
  bounded,
  lineOf,
  type Orders,
  type Report,
  reportEveryMs,
  workloadsSocket,
} from './protocol.ts'

interface LinkOptions {
  onOrders(orders: Orders): void
  /** Called when the agent has exited or is not responding. It may have lost the coordinator lock. */
  onSilence(): void
  print(line: string): void
  losses?(): Report['losses']
  socketPath?: string
  everyMs?: number
}

/** Unanswered reports after which the agent counts as unresponsive. */
const maxUnanswered = 3

/**
 * The workloads process's side of the socket. It reconnects whenever the agent restarts.
 * @returns the function with which parts report why they wait. Reasons that clear within one report interval, as in a
 * failover, reach only the journal.
 */
export function linkToAgent({
  onOrders,
  onSilence,
  print,
  losses,
  socketPath = workloadsSocket,
  everyMs = reportEveryMs,
}: LinkOptions): (part: string, reason: string | undefined) => void {
  const waiting = new Map<string, { reason: string; sinceMs: number }>()
  let socket: Socket | undefined
  let unanswered = 0

  const lasts = (sinceMs: number): boolean => performance.now() - sinceMs >= everyMs

  function report(): void {
    unanswered += 1
    if (unanswered > maxUnanswered) onSilence()
    const lasting = [...waiting].flatMap(([part, { reason, sinceMs }]) =>
      lasts(sinceMs) ? [[part, reason] as const] : [],
    )
    if (socket?.writable && !socket.writableNeedDrain)
      socket.write(lineOf({ waiting: bounded(lasting), losses: losses?.(), binSize: binSize.current }))
  }

  async function listen(): Promise<never> {
    for (;;) {
      socket = connect(socketPath)
      report()
      try {
        for await (const line of readLines(socket)) {
          unanswered = 0
          onOrders(JSON.parse(line) as Orders)
        }
      } catch (error) {
        // Anything but a broken connection is a bug, which must show as a crash.
        if (!(error instanceof Error && 'code' in error)) throw error
      }
      onSilence()
      await sleep(everyMs / 4)
    }
  }

  void listen()
  setInterval(report, everyMs).unref()
  return (part, reason) => {
    const before = waiting.get(part)
    if (before?.reason === reason) return
    print(`${part}: ${reason ?? 'done'}`)
    if (reason === undefined) waiting.delete(part)
    else waiting.set(part, { reason, sinceMs: before?.sinceMs ?? performance.now() })
    if (reason === undefined && before && lasts(before.sinceMs)) report()
  }
}
