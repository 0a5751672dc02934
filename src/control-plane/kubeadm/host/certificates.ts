import { X509Certificate } from 'node:crypto'
import { sha256Of } from '../../../base/digest.ts'
import { tryCall } from '../../../base/errors.ts'

/** Each certificate's name in `kubeadm certs renew`, its file under /etc/kubernetes, and its CA. */
const issued = [
  ...['apiserver', 'apiserver-kubelet-client'].map((name) => [name, `pki/${name}.crt`, 'pki/ca.crt']),
  ['apiserver-etcd-client', 'pki/apiserver-etcd-client.crt', 'pki/etcd/ca.crt'],
  ['front-proxy-client', 'pki/front-proxy-client.crt', 'pki/front-proxy-ca.crt'],
  ...['server', 'peer', 'healthcheck-client'].map((name) => [
    `etcd-${name}`,
    `pki/etcd/${name}.crt`,
    'pki/etcd/ca.crt',
  ]),
  ...['admin', 'super-admin', 'controller-manager', 'scheduler'].map((name) => [
    `${name}.conf`,
    `${name}.conf`,
    'pki/ca.crt',
  ]),
] as [string, string, string][]

export const certificateFiles: readonly string[] = [...new Set(issued.flatMap(([, ...files]) => files))]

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
export const masterCertificates = (textOf: (file: string) => string | undefined): MasterCertificate[] =>
  issued.flatMap(([name, file, authority]) => {
    const [certificate, ca] = [certificateIn(textOf(file)), certificateIn(textOf(authority))]
    if (!certificate) return []
    const isOwn = !ca || certificate.verify(ca.publicKey)
    return { name, file, certificate, isOwn, authority, ca, expiresMs: Date.parse(certificate.validTo) }
  })

/** `DNS:kubernetes, IP Address:10.96.0.1` → the names alone. */
export const namesIn = ({ subjectAltName = '' }: X509Certificate): string[] =>
  subjectAltName.split(', ').map((entry) => entry.replace(/^(DNS|IP Address):/, ''))
