import { rename, rm, symlink } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../base/errors.ts'
import { until } from '../../base/until.ts'
import { admissionTimeoutMs } from '../../kube/api/admission.ts'
import { fromKubeconfig, isKubeReason, type KubeApi, type KubeObject, kubeApi } from '../../kube/api/api.ts'
import type { Node, Taint } from '../../kube/api/objects.ts'
import type { MasterFacts } from '../../kube/config/kubeadm-config.ts'
import { certificateInfo, firstCertificate, verifyPair } from '../../state/pki/certificates.ts'
import { newKubeletRequest, requestsPath } from '../../state/pki/kubelet-request.ts'
import { command } from '../command.ts'
import type { AgentContext } from '../context.ts'
import { ownToken } from '../duties/join-tokens.ts'
import { nodeFacts } from '../facts.ts'
import { readIfThere, writeDurably } from '../files.ts'
import { kubeletConf, kubeletPem } from '../kubernetes.ts'
import type { Objects } from '../object-watch.ts'
import { isStopped } from '../stopped.ts'

/** A kubelet that has just started registers by itself. */
const graceMs = 15_000
const retryMs = 5_000

export interface OwnNode {
  pollIntervalMs: number
  /** Undefined if that is unknown. */
  exists(): Promise<boolean | undefined>
  /**
   * Whether kubelet should register it now.
   * @throws Error with the reason why it cannot
   */
  prepare(): Promise<boolean>
}

/**
 * kubelet registers its Node only when it starts (`registerWithAPIServer`). If the Node is deleted, or a restored backup
 * lacks it, this restarts kubelet. If the API would refuse the Node, it reports why instead. Never returns.
 */
export async function keepRegistered(
  context: Pick<AgentContext, 'reportWaiting'>,
  node: OwnNode,
): Promise<never> {
  const report = (reason: string | undefined): void => context.reportWaiting('registration', reason)
  let dueMs = performance.now() + graceMs
  for (;;) {
    await sleep(node.pollIntervalMs)
    const exists = await node.exists()
    if (exists) dueMs = 0
    if (exists !== false || isStopped('kubelet')) report(undefined)
    else if (performance.now() >= dueMs) {
      try {
        if (await node.prepare()) {
          report('this machine has no Node, so kubelet was restarted to register it')
          await command('systemctl', ['try-restart', 'kubelet'])
        }
        dueMs = performance.now() + 4 * graceMs
      } catch (error) {
        report(messageOf(error))
        dueMs = performance.now() + retryMs
      }
    }
  }
}

/** The Node of a machine whose kubelet has its labels and taints as flags. */
export const declaredNode = (context: AgentContext, nodes: () => Objects<Node> | undefined): OwnNode => ({
  pollIntervalMs: 2_000,
  exists: async () => nodes()?.has(context.identity.machineId),
  prepare: () => wouldRegister(context, admissionTimeoutMs),
})

/**
 * Registers as kubelet would, with its rights and at its apiserver, but stores nothing.
 * @returns false if the Node exists.
 * @throws KubeApiError
 */
export async function wouldRegister(context: AgentContext, timeoutMs: number): Promise<boolean> {
  const api = await fromKubeconfig(kubeletConf, { timeoutMs })
  try {
    await api.create('/api/v1/nodes?dryRun=All', newNode(await nodeFacts(context)))
    return true
  } catch (error) {
    if (isKubeReason(error, 'AlreadyExists')) return false
    throw error
  } finally {
    api.close()
  }
}

/** What kubelet sets only when it creates its Node, and the labels that pods select by. Pure. */
export const newNode = ({ nodeName, zone, nodeLabels, taints, providerId }: MasterFacts): Node => ({
  apiVersion: 'v1',
  kind: 'Node',
  metadata: {
    name: nodeName,
    labels: {
      'kubernetes.io/hostname': nodeName,
      'kubernetes.io/os': 'linux',
      'kubernetes.io/arch': process.arch === 'x64' ? 'amd64' : process.arch,
      'topology.kubernetes.io/zone': zone,
      ...nodeLabels,
    },
  },
  spec: { taints: taints.map(parseTaint), ...(providerId ? { providerID: providerId } : {}) },
})

function parseTaint(text: string): Taint {
  const [pair = '', effect = ''] = text.split(':')
  const [key = '', value] = pair.split('=')
  return { key, effect: effect as Taint['effect'], ...(value ? { value } : {}) }
}

const pollIntervalMs = 20_000
const rejoinRetryMs = 2_000
/** The file is missing for a moment while the authorities are replaced. */
const lostMs = 60_000
const signingMs = 60_000

/**
 * kubelet renews its certificate with the old one, so it is locked out once that has expired or is lost. Its Node then falls
 * silent, the masters create a join token for it, and this asks for a new certificate. Never returns.
 */
export async function rejoinWhenExpired(context: AgentContext): Promise<never> {
  for (let intactMs = performance.now(); ; ) {
    try {
      const pem = (await readIfThere(kubeletPem)) ?? ''
      if (verifyPair(firstCertificate(pem), pem)) {
        intactMs = performance.now()
        if (certificateInfo(firstCertificate(pem)).notAfter.getTime() < Date.now()) await rejoin(context, pem)
      } else if (performance.now() - intactMs > lostMs) await rejoin(context)
      context.reportWaiting('certificate of kubelet', undefined)
      await sleep(pollIntervalMs)
    } catch (error) {
      context.reportWaiting('certificate of kubelet', `it has expired or is lost: ${messageOf(error)}`)
      await sleep(rejoinRetryMs)
    }
  }
}

async function rejoin(context: AgentContext, formerPem?: string): Promise<void> {
  const { server, caPem: ca, token } = await ownToken(context)
  const { object, keyPem } = newKubeletRequest(context.identity.machineId, formerPem)
  const api = kubeApi({ server, ca, token, writeTimeoutMs: admissionTimeoutMs })
  const certPem = await signed(api, object).finally(api.close)
  // kubelet insists that its current file is a link.
  const [file, link] = [kubeletPem.replace('current', 'rejoined'), `${kubeletPem}.new`]
  await writeDurably(file, `${certPem}${keyPem}`)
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
    `the request ${name} was not signed; if you delete this machine's Node, its token is enough`,
  )
}
