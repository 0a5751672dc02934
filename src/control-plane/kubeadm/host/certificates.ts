import { X509Certificate } from 'node:crypto'
import { sha256Of } from '../../../base/digest.ts'
import { tryCall } from '../../../base/errors.ts'
import { issuedCertificates } from '../../../kube/kubeadm/paths.ts'

export { certificateFiles } from '../../../kube/kubeadm/paths.ts'

export interface MasterCertificate {
  name: string
  file: string
  certificate: X509Certificate
  /** The cluster's own CA issued it, so kubeadm may replace it. */
  isOwn: boolean
  /** The file of that CA, and its certificate. */
  authority: string
  ca: X509Certificate | undefined
  expiresMs: number
}

/** The first certificate in PEM or in a kubeconfig. */
export function certificateIn(text = ''): X509Certificate | undefined {
  const inline = /client-certificate-data: *(\S+)/.exec(text)?.[1]
  return tryCall(() => new X509Certificate(inline ? Buffer.from(inline, 'base64') : text))
}

/** A digest of its key, which stays when an expired CA is signed again. */
export const authorityIdOf = (text: string | undefined): string | undefined =>
  tryCall(() => sha256Of(new X509Certificate(text ?? '').publicKey.export({ type: 'spki', format: 'der' })))

/** Pure. @param textOf reads one of `certificateFiles` */
export const masterCertificates = (textOf: (file: string) => string | undefined): MasterCertificate[] => {
  const authorities = new Set(issuedCertificates.map(([, , authority]) => authority))
  const cas = new Map([...authorities].map((file) => [file, certificateIn(textOf(file))]))
  return issuedCertificates.flatMap(([name, file, authority]) => {
    const [certificate, ca] = [certificateIn(textOf(file)), cas.get(authority)]
    if (!certificate) return []
    const isOwn = !ca || certificate.verify(ca.publicKey)
    return { name, file, certificate, isOwn, authority, ca, expiresMs: Date.parse(certificate.validTo) }
  })
}

/** `DNS:kubernetes, IP Address:10.96.0.1` → the names alone. */
export const namesIn = ({ subjectAltName = '' }: X509Certificate): string[] =>
  subjectAltName.split(', ').map((entry) => entry.replace(/^(DNS|IP Address):/, ''))
