import type { HealingNote } from '../../../../core/healing/leadership.ts'
import { noticeMs } from '../../../../core/healing/watch.ts'
import type { HealingHost } from './healing-host.ts'

/** A spare that reboots or pulls an image is ready again within this time. */
const passesWithinMs = 5 * 60_000

/** Filters out transient warnings. Each lasting one is recorded as an event once, sooner if it needs an operator. */
export function lastingNotes({
  nowMs,
  recordEvent,
}: Pick<HealingHost, 'nowMs' | 'recordEvent'>): (notes: readonly HealingNote[]) => HealingNote[] {
  let seen = new Map<string, { sinceMs: number; isRecorded: boolean }>()
  return (notes) => {
    const before = seen
    seen = new Map()
    return notes.filter(({ host, text, needsOperator }) => {
      const key = `${host}: ${text}`
      const { sinceMs = nowMs(), isRecorded = false } = before.get(key) ?? {}
      const isDue = nowMs() - sinceMs >= (needsOperator ? noticeMs : passesWithinMs)
      seen.set(key, { sinceMs, isRecorded: isDue })
      if (isDue && !isRecorded) recordEvent('EtcdNeedsOperator', key, host)
      return nowMs() - sinceMs >= noticeMs
    })
  }
}
