import { join } from 'node:path'
import { type CertificateInfo, certificateInfo } from '../../state/pki/certificates.ts'
import { folders } from '../context.ts'
import { readIfThere } from '../files.ts'
import { tick } from '../tick.ts'

const pollIntervalMs = 2_000

/**
 * Sleeps, but only briefly while the apiserver certificate is invalid, as after a clock jump, a long suspend or a
 * restore of old files. Load balancers do not verify it, so clients fail until it is renewed.
 * @param isUrgent another reason to wake up
 */
export async function sleepUnlessInvalid(timeoutMs: number, isUrgent = (): boolean => false): Promise<void> {
  const file = join(folders.pki, 'apiserver.crt')
  let known: { pem: string; info?: CertificateInfo } = { pem: '' }
  const isInvalid = async (): Promise<boolean> => {
    const pem = (await readIfThere(file)) ?? ''
    if (pem !== known.pem) known = { pem, info: certificateInfo(pem) }
    return !!known.info && (new Date() < known.info.notBefore || new Date() > known.info.notAfter)
  }
  const endMs = performance.now() + timeoutMs
  do await tick(pollIntervalMs)
  while (!isUrgent() && !(await isInvalid().catch(() => false)) && performance.now() < endMs)
}
