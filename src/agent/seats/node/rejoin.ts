import { rename, rm, symlink } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../../base/errors.ts'
import { until } from '../../../base/until.ts'
import { admissionTimeoutMs } from '../../../kube/api/admission.ts'
import { type KubeApi, type KubeObject, kubeApi } from '../../../kube/api/api.ts'
import { certificateInfo, firstCertificate, verifyPair } from '../../../state/pki/certificates.ts'
import { newKubeletRequest, requestsPath } from '../../../state/pki/kubelet-request.ts'
import { command } from '../../command.ts'
import type { AgentContext } from '../../context.ts'
import { readIfThere, writeDurably } from '../../files.ts'
import { repeat } from '../../scheduler.ts'
import { ownToken } from '../duties/join-tokens.ts'
import { kubeletPem } from '../kubernetes.ts'

const pollIntervalMs = 20_000
const retryMs = 2_000
/** The file is briefly missing during a CA rotation. */
const lostMs = 60_000
const signingMs = 60_000

/**
 * kubelet renews its certificate with the old one, so it is locked out once that has expired or is lost. Its Node then
 * stops reporting, the masters create a join token for it, and this requests a new certificate. Never returns.
 */
export function rejoinWhenExpired(context: AgentContext): Promise<never> {
  const pause = (hasSucceeded: boolean) => sleep(hasSucceeded ? pollIntervalMs : retryMs)
  return repeat(context, 'certificate of kubelet', pause, async () => {
    const pem = (await readIfThere(kubeletPem)) ?? ''
    const isIntact = verifyPair(firstCertificate(pem), pem)
    if (isIntact && certificateInfo(firstCertificate(pem)).notAfter.getTime() > Date.now())
      return context.gate.attempt('renew-kubelet', undefined)
    let next = ''
    await context.gate.attempt('renew-kubelet', {
      reason: isIntact ? 'it has expired' : 'it is missing',
      afterMs: isIntact ? 0 : lostMs,
      async prepare() {
        next = await requestCertificate(context, isIntact ? pem : undefined).catch((cause: unknown) => {
          throw new Error(`expired or missing: ${messageOf(cause)}`, { cause })
        })
        return true
      },
      act: () => install(next),
    })
  })
}

/** @returns the certificate with its key */
async function requestCertificate(context: AgentContext, formerPem?: string): Promise<string> {
  const { server, caPem: ca, token } = await ownToken(context)
  const { object, keyPem } = newKubeletRequest(context.identity.machineId, formerPem)
  const api = kubeApi({ server, ca, token, writeTimeoutMs: admissionTimeoutMs })
  return `${await signed(api, object).finally(api.close)}${keyPem}`
}

async function install(pem: string): Promise<void> {
  // kubelet requires its current file to be a symlink.
  const [file, link] = [kubeletPem.replace('current', 'rejoined'), `${kubeletPem}.new`]
  await writeDurably(file, pem)
  await rm(link, { force: true })
  await symlink(file, link)
  await rename(link, kubeletPem)
  await command('systemctl', ['restart', 'kubelet'])
}

async function signed(api: KubeApi, request: object): Promise<string> {
  const name = (await api.create(requestsPath, request)).metadata?.name
  const path = `${requestsPath}/${name}`
  const certificate = await until(
    async () => (await api.get<KubeObject & { status?: { certificate?: string } }>(path)).status?.certificate,
    { timeoutMs: signingMs, everyMs: 500 },
  )
  if (certificate) return Buffer.from(certificate, 'base64').toString('utf8')
  throw new Error(
    `CSR ${name} was not signed; delete this machine's Node to let it rejoin with only its token`,
  )
}
