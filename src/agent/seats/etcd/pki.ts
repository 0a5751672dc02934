import { join } from 'node:path'
import type { DatedCertificate, Validity } from '../../../core/repair/renewal.ts'
import { memberHostName } from '../../../kube/etcd/member-flags.ts'
import { ETCD_NAMES } from '../../../spec/types.ts'
import {
  type CertificatePair,
  type CertificateRequest,
  certificateInfo,
  isIssuedBy,
  verifyPair,
} from '../../../state/pki/certificates.ts'
import type { Authority } from '../../../state/pki/rotation.ts'
import { type AgentContext, folders } from '../../context.ts'
import { etcdFiles } from '../../etcd/client-pki.ts'
import { readIfThere, writeIfChanged } from '../../files.ts'
import { issueInSubprocess } from '../certificates/certificate-process.ts'
import { dated, isDue, renewalTime } from '../kubeadm-files.ts'

/** Certificates are renewed when less than this fraction of their lifetime is left. */
const renewBelow = 0.3

const dueMs = ({ fromMs, toMs }: Validity): number => toMs - renewBelow * (toMs - fromMs)

export interface EtcdPki {
  list(): Promise<DatedCertificate[]>
  renew(): Promise<void>
}

/**
 * Creates this master's etcd certificates: one for serving, one for peers, and one for the apiserver and the agent.
 * The serving certificate also works as a client certificate, because etcd's JSON gateway calls its own server with
 * it. etcd and the apiserver read them for each new connection (`baseConfig` in etcd's
 * client/pkg/transport), so nothing has to restart.
 * @action boot-machine
 */
export async function ensureEtcdPki(
  context: AgentContext,
  seat: string,
  authority: Authority,
): Promise<EtcdPki> {
  const { metadata } = context.cluster
  const names = ETCD_NAMES.map((etcd) => memberHostName(metadata.name, etcd, seat))
  const ipAddresses = ['127.0.0.1', context.identity.address]
  await writeIfChanged(etcdFiles.ca, authority.trustedPem, 0o644)
  const dnsNames = [...names, 'localhost']
  const member = { commonName: seat, dnsNames, ipAddresses, usages: 'both' } as const
  const client = { commonName: 'kube-apiserver-etcd-client', usages: 'client' } as const
  const wanted: WantedCertificate[] = [
    { base: join(folders.etcdPki, 'server'), request: member },
    { base: join(folders.etcdPki, 'peer'), request: member },
    { base: join(folders.pki, 'apiserver-etcd-client'), request: client },
  ]
  await renewWhereDue(wanted, authority, await renewalTime())
  return {
    list: () => Promise.all(wanted.map((one) => examine(one, authority))),
    renew: () => renewWhereDue(wanted, authority),
  }
}

/** Replaces certificates that are missing, wrong or about to expire at `now` (milliseconds). */
export async function renewWhereDue(
  wanted: readonly WantedCertificate[],
  authority: CertificatePair,
  now = Date.now(),
  issue = issueInSubprocess,
): Promise<void> {
  const found = await Promise.all(wanted.map((one) => examine(one, authority)))
  const due = wanted.filter((_, at) => found[at]?.isBroken || (found[at] && isDue(found[at], now)))
  if (due.length === 0) return
  const made = await issue(
    authority,
    due.map(({ request }) => request),
  )
  for (const [index, { base }] of due.entries()) {
    await writeIfChanged(`${base}.key`, made[index]?.keyPem ?? '', 0o600)
    await writeIfChanged(`${base}.crt`, made[index]?.certPem ?? '', 0o644)
  }
}

export interface WantedCertificate {
  /** Path without `.crt` and `.key`. */
  base: string
  request: CertificateRequest
}

async function examine({ base, request }: WantedCertificate, ca: CertificatePair): Promise<DatedCertificate> {
  const [certPem, keyPem] = await Promise.all([readIfThere(`${base}.crt`), readIfThere(`${base}.key`)])
  // If the agent was killed between writing the two files, key and certificate do not match.
  const belongs = certPem && keyPem && verifyPair(certPem, keyPem) && isIssuedBy(certPem, ca.certPem)
  return dated(
    `${base}.crt`,
    belongs && matchesRequest(certPem, request) ? certPem : undefined,
    ca.certPem,
    dueMs,
  )
}

function matchesRequest(certPem: string, request: CertificateRequest): boolean {
  const info = certificateInfo(certPem)
  const covers = (have: readonly string[], want: readonly string[] = []) =>
    want.every((name) => have.includes(name))
  return covers(info.dnsNames, request.dnsNames) && covers(info.ipAddresses, request.ipAddresses)
}
