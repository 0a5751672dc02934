import { join } from 'node:path'
import { until } from '../../base/until.ts'
import { certificateInfo } from '../../state/pki/certificates.ts'
import { folders } from '../context.ts'
import { readIfThere } from '../files.ts'

const pollIntervalMs = 2_000

/**
 * Sleeps, but wakes up if the apiserver's certificate expires meanwhile: after a jump of the clock, a long suspension or
 * a restore of old files. Load balancers do not check it, so clients would fail until the next daily look.
 */
export async function sleepUnlessExpired(
  timeoutMs: number,
  file = join(folders.pki, 'apiserver.crt'),
): Promise<void> {
  let known = { pem: '', expiresMs: Number.POSITIVE_INFINITY }
  const isExpired = async (): Promise<boolean> => {
    const pem = (await readIfThere(file)) ?? ''
    if (pem !== known.pem) known = { pem, expiresMs: certificateInfo(pem).notAfter.getTime() }
    return known.expiresMs < Date.now()
  }
  const look = (): Promise<boolean> => isExpired().catch(() => false)
  // If renewing it has just been of no use, as with an expired CA, trying again at once would not help.
  const isHopeless = await look()
  await until(async () => !isHopeless && look(), { timeoutMs, everyMs: pollIntervalMs })
}
