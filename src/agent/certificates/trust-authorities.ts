import { join } from 'node:path'
import { parseDocument } from 'yaml'
import { certificatesIn } from '../../state/pki/certificates.ts'
import { folders } from '../context.ts'
import { readIfThere, writeDurably } from '../files.ts'

/**
 * Makes a kubeconfig accept exactly the authorities of ca.crt. kubeadm writes only the first one, but during a rotation
 * other apiservers may have a certificate of the second.
 * @returns whether it accepted another authority before
 */
export async function trustAuthorities(kubeconfig: string, folder: string = folders.pki): Promise<boolean> {
  const [text, trusted] = await Promise.all([kubeconfig, join(folder, 'ca.crt')].map(readIfThere))
  if (!text || !trusted) return false
  const document = parseDocument(text)
  const field = ['clusters', 0, 'cluster', 'certificate-authority-data']
  const data = document.getIn(field)
  if (typeof data !== 'string') return false
  const [before = [], wanted = []] = [Buffer.from(data, 'base64').toString(), trusted].map(certificatesIn)
  if (before.join() === wanted.join()) return false
  document.setIn(field, Buffer.from(trusted).toString('base64'))
  await writeDurably(kubeconfig, document.toString())
  return before.some((one) => !wanted.includes(one))
}
