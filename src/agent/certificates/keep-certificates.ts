import { type DatedCertificate, decideRenewal } from '../../core/repair/renewal.ts'
import type { Gate } from '../actions/gate.ts'

const jumpMs = 60_000
/** Time to correct a clock that has jumped. A host that was suspended looks the same, and its API may be down. */
const delaysMs = { usual: 3_600_000, invalid: 2 * 60_000 }
/** Masters usually share their expiry date, and restarting them together is better than letting it pass. */
const urgentDays = 7

/**
 * Renews certificates that are old or invalid. A new one is dated by this host's clock. So after the clock has jumped
 * ahead, this waits. If it has jumped back, this replaces what was issued in between.
 * @returns one round. It throws if a certificate is due and cannot be renewed.
 */
export function certificateKeeper(
  { list, renew }: { list(): Promise<DatedCertificate[]>; renew(names: string[]): Promise<unknown> },
  gate: Gate,
): () => Promise<void> {
  let offsetMs = Date.now() - performance.now()
  let jumpedMs = Number.NEGATIVE_INFINITY
  return async () => {
    const [wallMs, nowMs] = [Date.now(), performance.now()]
    if (wallMs - nowMs - offsetMs > jumpMs) jumpedMs = nowMs
    offsetMs = wallMs - nowMs
    const { renewal, obstacle } = decideRenewal(await list(), wallMs)
    const isClockSettled = nowMs - jumpedMs >= delaysMs[renewal?.isInvalid ? 'invalid' : 'usual']
    await gate.attempt(
      'renew-certificates',
      renewal && isClockSettled
        ? {
            reason: renewal.reason,
            // Each day is new evidence, because giving up for good would let them expire.
            cause: `${renewal.names} ${renewal.daysLeft}`,
            // Someone else may be replacing a certificate and its key just now.
            afterMs: renewal.isInvalid ? 1_000 : 0,
            isUrgent: renewal.isInvalid || renewal.daysLeft < urgentDays,
            act: () => renew(renewal.names),
          }
        : undefined,
    )
    if (obstacle) throw new Error(obstacle)
  }
}
