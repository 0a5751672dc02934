import 'reflect-metadata'
import { createPrivateKey, webcrypto } from 'node:crypto'
import { X509Certificate, X509CertificateGenerator } from '@peculiar/x509'
import type { TestHost } from './ssh-hosts.ts'

const dayMs = 24 * 3_600_000
const algorithms = {
  rsa: { name: 'RSASSA-PKCS1-v1_5', hash: 'SHA-256' },
  ec: { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' },
}

/** What `kubeadm certs renew all` replaces, by CA. */
export const issuedBy = {
  'pki/ca': [
    ...['pki/apiserver.crt', 'pki/apiserver-kubelet-client.crt'],
    ...['admin.conf', 'controller-manager.conf', 'scheduler.conf'],
  ],
  'pki/front-proxy-ca': ['pki/front-proxy-client.crt'],
  'pki/etcd/ca': [
    'pki/apiserver-etcd-client.crt',
    ...['server', 'peer', 'healthcheck-client'].map((name) => `pki/etcd/${name}.crt`),
  ],
}

const inline = /(?<=client-certificate-data: )\S+/

/** Signs a certificate again, valid for a year from that many days from now. `text` is PEM or a kubeconfig. */
export async function redated(text: string, caKeyPem: string, fromDays: number): Promise<string> {
  const key = createPrivateKey(caKeyPem)
  const [der, algorithm] = [key.export({ type: 'pkcs8', format: 'der' }), algorithms[key.asymmetricKeyType]]
  const signingKey = await webcrypto.subtle.importKey('pkcs8', der, algorithm, false, ['sign'])
  const [data] = inline.exec(text) ?? []
  const old = new X509Certificate(data ? Buffer.from(data, 'base64').toString() : text)
  const { subjectName: subject, issuerName: issuer, publicKey, extensions } = old
  const [notBefore, notAfter] = [0, 365].map((days) => new Date(Date.now() + (fromDays + days) * dayMs))
  const made = await X509CertificateGenerator.create(
    { subject, issuer, publicKey, extensions, notBefore, notAfter, signingKey, signingAlgorithm: algorithm },
    webcrypto,
  )
  const pem = `${made.toString('pem')}\n`
  return data ? text.replace(inline, Buffer.from(pem).toString('base64')) : pem
}

/** The hosts share one clock, so their certificates move in time instead. */
export async function redate({ host }: TestHost, authorities: string[], fromDays: number): Promise<void> {
  for (const authority of authorities) {
    const key = await host.readFile(`/etc/kubernetes/${authority}.key`)
    for (const path of issuedBy[authority].map((file) => `/etc/kubernetes/${file}`))
      await host.writeFile(path, await redated(await host.readFile(path), key, fromDays), { mode: 0o600 })
  }
}
