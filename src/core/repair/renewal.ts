/** Which of a master's certificates to renew. Times are on the master's wall clock, which may be wrong. */

export interface Validity {
  fromMs: number
  toMs: number
}

export interface DatedCertificate extends Validity {
  name: string
  /** From when it counts as old. */
  dueMs: number
  /** It is missing or unreadable, or does not match its key. */
  isBroken: boolean
  ca: Validity & { name: string; missingKey?: string | undefined }
}

export interface Renewal {
  names: string[]
  reason: string
  /** One of them is rejected already. */
  isInvalid: boolean
  /** Whole days until the first one expires. */
  daysLeft: number
}

const dayMs = 24 * 3_600_000

/** Why a new certificate from this CA could not be made, or would not work. */
export function whyNotRenewable({ ca }: Pick<DatedCertificate, 'ca'>, nowMs: number): string | undefined {
  if (ca.missingKey) return `${ca.missingKey} is missing. Put it back, or renew them where that key is`
  if (nowMs < ca.fromMs) return `this host's clock precedes ${ca.name}. Correct the clock`
  return nowMs > ca.toMs ? `${ca.name} has expired. Check the clock, or rotate the CA` : undefined
}

export function problemOf({ isBroken, fromMs, toMs }: DatedCertificate, nowMs: number): string | undefined {
  if (isBroken) return 'is damaged'
  if (nowMs < fromMs) return 'is not valid yet'
  return nowMs > toMs ? 'has expired' : undefined
}

/** Names the certificates that cannot be renewed, once for each reason. Undefined if there are none. */
export function obstaclesTo(certificates: readonly DatedCertificate[], nowMs: number): string | undefined {
  const texts = [...Map.groupBy(certificates, (one) => whyNotRenewable(one, nowMs))].flatMap(([why, some]) =>
    why ? `cannot renew ${some.map(({ name }) => name).join(', ')}: ${why}` : [],
  )
  return texts.join('; ') || undefined
}

export function decideRenewal(
  certificates: readonly DatedCertificate[],
  nowMs: number,
): { renewal: Renewal | undefined; obstacle: string | undefined } {
  const wanted = certificates.filter((one) => nowMs >= one.dueMs || problemOf(one, nowMs))
  const due = wanted.filter((one) => !whyNotRenewable(one, nowMs)).sort((one, other) => one.toMs - other.toMs)
  const first = due.find((one) => problemOf(one, nowMs)) ?? due[0]
  const problem = first && problemOf(first, nowMs)
  const daysLeft = Math.floor(((due[0]?.toMs ?? nowMs) - nowMs) / dayMs)
  return {
    renewal: first && {
      names: due.map(({ name }) => name),
      reason: `${first.name} ${problem ?? `expires in ${daysLeft} days`}`,
      isInvalid: problem !== undefined,
      daysLeft,
    },
    obstacle: obstaclesTo(wanted, nowMs),
  }
}
