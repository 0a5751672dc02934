import { messageOf } from '../../base/errors.ts'
import { timestamp } from '../../base/time-limit.ts'
import type { Repair, Verdict } from '../../core/repair/decide.ts'
import { repairPart } from '../../state/store/heartbeats.ts'
import type { AgentContext } from '../context.ts'
import type { recordEvent } from '../events/record.ts'

/** Beyond this number, broken machines mostly have the same reasons. */
const mostNotes = 20
/** An announced time is corrected only if it moves by more than this. */
const toleranceMs = 20_000

const done: Record<Repair, string> = { restart: 'restarted', replace: 'replaced' }

interface RepairNotes {
  /** Reports what will happen to these machines, and clears the notes of all others. */
  show(verdicts: readonly Verdict[]): void
  /** Reports what the cloud was asked to do. A refusal stays in the machine's note until the next attempt. */
  acted(verdict: Verdict & { do: Repair }, refusal?: unknown): void
}

/** Tells operators about repairs, through the heartbeat and events. Each change costs a write, so times are fixed. */
export function repairNotes(
  { reportWaiting }: Pick<AgentContext, 'reportWaiting'>,
  { wallMs, record }: { wallMs(): number; record: typeof recordEvent },
): RepairNotes {
  const reported = new Map<string, { message: string; dueMs: number }>()
  const refusals = new Map<string, string>()

  function note(id: string, message: string, dueMs = 0): void {
    const before = reported.get(id)
    if (before?.message === message && Math.abs(before.dueMs - dueMs) < toleranceMs) return
    reported.set(id, { message, dueMs })
    const when = dueMs === 0 ? '' : ` at ${timestamp(dueMs)}`
    reportWaiting(repairPart(id), `${message}${when}${refusals.get(id) ?? ''}`)
  }

  return {
    show(verdicts) {
      const isLeft = (verdict: Verdict): number => Number(verdict.do === 'leave' || verdict.do === 'queue')
      const shown = verdicts.toSorted((one, other) => isLeft(one) - isLeft(other)).slice(0, mostNotes)
      for (const id of reported.keys()) {
        if (shown.some(({ machine }) => machine.id === id)) continue
        reported.delete(id)
        refusals.delete(id)
        reportWaiting(repairPart(id), undefined)
      }
      for (const verdict of shown) {
        const { machine, problem } = verdict
        if (verdict.do === 'wait')
          note(machine.id, `${problem}; it will be ${done[verdict.next]}`, wallMs() + verdict.inMs)
        else if (verdict.do === 'queue') note(machine.id, `${problem}; it waits its turn: ${verdict.reason}`)
        else if (verdict.do === 'leave') note(machine.id, `${problem}; it is left alone: ${verdict.reason}`)
        else if (verdict.do === 'hand-over') note(machine.id, `${problem}; another master takes over`)
      }
    },
    acted({ machine, problem, do: repair }, refusal) {
      if (refusal === undefined) refusals.delete(machine.id)
      else refusals.set(machine.id, `; the last attempt failed: ${messageOf(refusal)}`)
      note(machine.id, `${problem}; it ${refusal === undefined ? 'is being' : 'was not'} ${done[repair]}`)
      const { id } = machine
      const reason = repair === 'restart' ? 'MachineRestarted' : 'MachineReplaced'
      if (refusal === undefined) record(reason, `Holdfast ${done[repair]} the machine ${id}: ${problem}`, id)
      else record('RepairFailed', `could not ${repair} the machine ${id}: ${messageOf(refusal)}`, id)
    },
  }
}
