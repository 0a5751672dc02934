import { readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { parseDocument } from 'yaml'
import {
  certificateInfo,
  certificatesIn,
  firstCertificate,
  isIssuedBy,
} from '../../../state/pki/certificates.ts'
import type { ClusterPki } from '../../../state/pki/cluster-pki.ts'
import type { Authority } from '../../../state/pki/rotation.ts'
import { folders } from '../../context.ts'
import { readIfThere, writeDurably, writeIfChanged } from '../../files.ts'
import { issueInSubprocess } from './certificate-process.ts'

const served = join(folders.pki, 'apiserver.crt')
const verifying = join(folders.pki, 'sa.pub')

/** Writes the CAs to a master's disk, as kubeadm expects them. @action boot-machine */
export async function writeAuthorities(pki: ClusterPki): Promise<void> {
  const write = async (base: string, { keyPem, trustedPem }: Authority): Promise<void> => {
    await writeIfChanged(join(folders.pki, `${base}.key`), keyPem, 0o600)
    await writeIfChanged(join(folders.pki, `${base}.crt`), trustedPem, 0o644)
  }
  await Promise.all([
    write('ca', pki.ca),
    write('front-proxy-ca', pki.frontProxyCa),
    writeIfChanged(join(folders.pki, 'signing-ca.crt'), pki.ca.certPem, 0o644),
    writeIfChanged(join(folders.pki, 'bridges.crt'), pki.ca.crossSignedPem, 0o644),
    writeIfChanged(join(folders.pki, 'sa.key'), pki.serviceAccount.privatePem, 0o600),
  ])
  // Written last, because a rotation waits for this file.
  await writeIfChanged(verifying, pki.serviceAccount.publicPem, 0o644)
}

/** The public keys that verify tokens after the apiserver's next start, and when they were written. */
export async function observeTokenKeys(): Promise<{ publicPem: string; changedMs: number }> {
  return { publicPem: await readFile(verifying, 'utf8'), changedMs: (await stat(verifying)).mtimeMs }
}

/**
 * Renews the apiserver's certificate if the signing CA has changed, and appends the cross-signed certificates. kubeadm
 * would first write the certificate without them, and the apiserver could take a minute to notice them.
 */
export async function keepServedCertificate(): Promise<void> {
  const names = ['apiserver.crt', 'ca.crt', 'ca.key', 'bridges.crt'] as const
  const [text, trusted, keyPem, crossSigned = ''] = await Promise.all(
    names.map((name) => readIfThere(join(folders.pki, name))),
  )
  if (!text || !trusted || !keyPem) return
  const authority = { certPem: firstCertificate(trusted), keyPem }
  const own = firstCertificate(text)
  if (isIssuedBy(own, authority.certPem)) {
    await writeIfChanged(served, own + crossSigned, 0o644)
    return
  }
  const { commonName, dnsNames, ipAddresses } = certificateInfo(own)
  const request = { commonName, dnsNames, ipAddresses, usages: 'server' } as const
  const [made] = await issueInSubprocess(authority, [request])
  if (!made) return
  await writeIfChanged(join(folders.pki, 'apiserver.key'), made.keyPem, 0o600)
  await writeIfChanged(served, made.certPem + crossSigned, 0o644)
}

/**
 * Makes a kubeconfig trust exactly the CAs in ca.crt. kubeadm writes only the first one, but during a rotation
 * other apiservers may serve a certificate issued by the second.
 * @returns whether a previously trusted CA was removed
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
