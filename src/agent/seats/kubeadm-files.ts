import { rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { renewMark } from '../../base/constants.ts'
import { succeeds, tryCall } from '../../base/errors.ts'
import type { DatedCertificate, Validity } from '../../core/repair/renewal.ts'
import { certificateInfo, isIssuedBy, verifyPair } from '../../state/pki/certificates.ts'
import { parseKubeconfig } from '../../state/pki/kubeconfig.ts'
import { readIfThere } from '../files.ts'

/** kubeadm's certificates on a master, and their issuers. */
const certificates = [
  { name: 'apiserver', authority: 'ca' },
  { name: 'apiserver-kubelet-client', authority: 'ca' },
  { name: 'front-proxy-client', authority: 'front-proxy-ca' },
] as const

const kubeconfigs = [
  'admin.conf',
  'super-admin.conf',
  'kubelet.conf',
  'controller-manager.conf',
  'scheduler.conf',
] as const

/** It precedes every CA, so no certificate is due because of its dates. */
export const ignoringDates = 0

/** The time against which dates are checked. If a renewal was requested, every certificate is due by then. */
export const renewalTime = async (otherwise = Date.now()): Promise<number> =>
  (await readIfThere(renewMark)) === undefined ? otherwise : Number.MAX_SAFE_INTEGER

export const endRenewal = (): Promise<void> => rm(renewMark, { force: true })

/** Certificates are replaced when less than this is left. */
const renewBeforeMs = 90 * 24 * 3600 * 1000
const renewalDueMs = ({ toMs }: Validity): number => toMs - renewBeforeMs

/**
 * Deletes files that would make kubeadm fail, or that it would keep although they are invalid. kubeadm writes a key
 * and then its certificate, without syncing, and never checks whether existing ones match. After a power loss in
 * between, the machine could not start again. Certificates that are about to expire are deleted too.
 *
 * @param root `/etc/kubernetes`, whose `pki` already contains the CAs
 * @returns the names of the deleted files
 */
export async function removeHalfWritten(
  root: string,
  now = Date.now(),
  remove = (path: string): Promise<void> => rm(path, { force: true }),
): Promise<string[]> {
  const removed: string[] = []
  for (const { files, exists, certPem, keyPem, authorityPem } of await readIssued(root)) {
    if (!exists || isUsable(certPem, keyPem, authorityPem, now)) continue
    await Promise.all(files.map((file) => remove(join(root, file))))
    removed.push(...files)
  }
  return removed
}

/** Like `removeHalfWritten`, but the files return if `recreate` fails. Renaming also works on a full disk. */
export async function replaceDue(
  root: string,
  now: number,
  recreate: () => Promise<void>,
): Promise<string[]> {
  const moved: string[] = []
  const moveAside = async (path: string): Promise<void> => {
    if (await succeeds(rename(path, `${path}.previous`))) moved.push(path)
  }
  const removed = await removeHalfWritten(root, now, moveAside)
  await recreate().catch(async (error: unknown) => {
    for (const path of moved) await rename(`${path}.previous`, path)
    throw error
  })
  for (const path of moved) await rm(`${path}.previous`)
  return removed
}

interface Issued {
  /** Relative to /etc/kubernetes. */
  files: string[]
  exists: boolean
  certPem: string | undefined
  keyPem: string | undefined
  authorityPem: string | undefined
}

async function readIssued(root: string): Promise<Issued[]> {
  const read = (file: string): Promise<string | undefined> => readIfThere(join(root, file))
  const pairs = certificates.map(async ({ name, authority }): Promise<Issued> => {
    const files = [`pki/${name}.crt`, `pki/${name}.key`]
    const [certPem, keyPem, authorityPem] = await Promise.all([...files, `pki/${authority}.crt`].map(read))
    return { files, exists: (certPem ?? keyPem) !== undefined, certPem, keyPem, authorityPem }
  })
  const configs = kubeconfigs.map(async (file): Promise<Issued> => {
    const [text, authorityPem] = await Promise.all([file, 'pki/ca.crt'].map(read))
    const [certPem, keyPem] = await credentials(join(root, file), text ?? '')
    return { files: [file], exists: text !== undefined, certPem, keyPem, authorityPem }
  })
  return Promise.all([...pairs, ...configs])
}

/** kubeadm's certificates on a running master. */
export const datedFiles = async (root: string): Promise<DatedCertificate[]> =>
  (await readIssued(root)).flatMap(({ files: [name = ''], exists, certPem, keyPem, authorityPem }) => {
    if (!authorityPem || (!exists && name === 'super-admin.conf')) return []
    const isIntact = isUsable(certPem, keyPem, authorityPem, ignoringDates)
    return dated(name, isIntact ? certPem : undefined, authorityPem, renewalDueMs)
  })

function validityOf(pem: string): Validity {
  const { notBefore, notAfter } = certificateInfo(pem)
  return { fromMs: notBefore.getTime(), toMs: notAfter.getTime() }
}

/** @param certPem undefined if it is damaged */
export function dated(
  name: string,
  certPem: string | undefined,
  authorityPem: string,
  dueMs: (validity: Validity) => number,
): DatedCertificate {
  const [own, ca] = [validityOf(certPem ?? authorityPem), validityOf(authorityPem)]
  return { name, ...own, dueMs: dueMs(own), isBroken: !certPem, ca: { ...ca, name: 'the CA' } }
}

/** Whether a running master has everything it needs. */
export async function isComplete(root: string): Promise<boolean> {
  const needed = [
    ...certificates.flatMap(({ name }) => [`pki/${name}.crt`, `pki/${name}.key`]),
    ...kubeconfigs.filter((name) => name !== 'super-admin.conf'),
  ]
  const found = await Promise.all(needed.map((name) => readIfThere(join(root, name))))
  return found.every(Boolean)
}

/** Whether the certificate matches the key, was issued by this CA, and is valid for a while. */
export function isUsable(
  certPem: string | undefined,
  keyPem: string | undefined,
  authorityPem: string | undefined,
  now = Date.now(),
): boolean {
  if (!certPem || !keyPem || !authorityPem || !verifyPair(certPem, keyPem)) return false
  const certificate = dated('', certPem, authorityPem, renewalDueMs)
  return isIssuedBy(certPem, authorityPem) && !isDue(certificate, now)
}

/** A clock that precedes the CA is wrong, so it says nothing about the certificate. */
export const isDue = ({ fromMs, dueMs, ca }: DatedCertificate, now: number): boolean =>
  now >= ca.fromMs && (now < fromMs || now >= dueMs)

/** When the certificate in a kubeconfig expires, as ISO 8601. It differs for each certificate. */
export async function expiryOfKubeconfig(path: string): Promise<string> {
  const [certPem] = await credentials(path, (await readIfThere(path)) ?? '')
  if (!certPem) throw new Error(`${path} contains no certificate`)
  return certificateInfo(certPem).notAfter.toISOString()
}

/** Certificate and key of a kubeconfig's user; undefined if the file is incomplete. */
async function credentials(path: string, text: string): Promise<(string | undefined)[]> {
  const context = tryCall(() => parseKubeconfig(text, path))
  if (!context) return []
  // Only a missing file counts as incomplete. Any other error must not get a good kubeconfig deleted.
  const { cert, certFile, key, keyFile } = context
  return Promise.all([cert ?? (certFile && readIfThere(certFile)), key ?? (keyFile && readIfThere(keyFile))])
}
