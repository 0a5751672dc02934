import { setTimeout as sleep } from 'node:timers/promises'
import type { Machine } from '../clouds/cloud.ts'
import type { KubeApi, KubeObject } from '../controlplane/api.ts'
import { isKubeletRequest } from '../pki/kubelet-request.ts'
import { forEach } from './controller.ts'
import { joinGroupOf } from './join-tokens.ts'

/** A CertificateSigningRequest. The API server fills in who asks, so that cannot be forged. */
export interface SigningRequest extends KubeObject {
  spec: { signerName: string; request: string; username: string; groups?: string[]; usages: string[] }
  status?: { conditions?: { type: string }[] }
}

type KnownMachine = Pick<Machine, 'id' | 'role' | 'address'>

const path = '/apis/certificates.k8s.io/v1/certificatesigningrequests'
const retryMs = 1_000

/**
 * Why a kubelet does not get the certificate it asks for; undefined if it may have it. Pure.
 *
 * - For serving: the node must ask for its own name and its machine's address.
 * - For joining: the machine must use its own join token and ask for its own name, and must not have joined yet.
 *
 * @param machines the living ones
 * @param nodes names of existing nodes
 */
export function refusalOf(
  { signerName, username, groups = [], usages, request }: SigningRequest['spec'],
  machines: readonly KnownMachine[],
  nodes: ReadonlySet<string>,
): string | undefined {
  const serves = signerName === 'kubernetes.io/kubelet-serving'
  const machine = machines.find(({ id, role }) =>
    serves ? username === `system:node:${id}` : role === 'node' && groups.includes(joinGroupOf(id)),
  )
  if (!machine) return `${username} is not a machine of this cluster`
  if (!serves && nodes.has(machine.id)) return `${machine.id} is already a node`
  const pem = Buffer.from(request, 'base64').toString('latin1')
  if (!isKubeletRequest(pem, machine.id, serves ? machine.address : undefined)) {
    return `this is not what the kubelet of ${machine.id} asks for`
  }
  const needed = ['digital signature', serves ? 'server auth' : 'client auth']
  const allowed = [...needed, 'key encipherment']
  const fits = needed.every((one) => usages.includes(one)) && usages.every((one) => allowed.includes(one))
  return fits ? undefined : `it asks for the usages ${usages.join(', ')}`
}

/**
 * Approves certificates that kubelets may have. Other requests stay open, in case the machine is listed later or an
 * operator decides. Returns the reasons. Kubernetes itself approves the renewal of a node's client certificate.
 */
export async function approveKubeletRequests(
  api: Pick<KubeApi, 'list' | 'replace' | 'tryGet'>,
  machines: readonly KnownMachine[],
): Promise<string[]> {
  const { items } = await api.list<SigningRequest>(path)
  const refused: string[] = []
  await forEach(items.filter(isOurs), async (request) => {
    const why = refusalOf(request.spec, machines, await joined(request.spec.groups ?? []))
    if (why) {
      refused.push(`${request.metadata?.name}: ${why}`)
      return
    }
    const approved = {
      type: 'Approved',
      status: 'True',
      reason: 'HoldfastChecked',
      message: 'Requested by the machine itself, for its own name.',
    }
    await api.replace(`${path}/${request.metadata?.name}/approval`, {
      ...request,
      status: { conditions: [approved] },
    })
  })
  return refused

  /** Read from the API, because a watch may lag behind. */
  async function joined(groups: readonly string[]): Promise<ReadonlySet<string>> {
    const asking = machines.filter(({ id }) => groups.includes(joinGroupOf(id)))
    const nodes = await Promise.all(asking.map(({ id }) => api.tryGet(`/api/v1/nodes/${id}`)))
    return new Set(nodes.flatMap((node) => node?.metadata?.name ?? []))
  }
}

function isOurs({ spec, status }: SigningRequest): boolean {
  if (status?.conditions?.length) return false
  if (spec.signerName === 'kubernetes.io/kubelet-serving') return true
  const isRenewal = spec.username.startsWith('system:node:')
  return spec.signerName === 'kubernetes.io/kube-apiserver-client-kubelet' && !isRenewal
}

/** Calls `onRequest` as soon as a certificate is requested. Never returns. */
export async function watchRequests(api: () => Promise<KubeApi>, onRequest: () => void): Promise<never> {
  for (;;) {
    try {
      await (await api()).watch(path, ({ type }) => {
        if (type === 'ADDED') onRequest()
      })
    } catch {
      // Requests are also checked every few seconds, and errors are reported there.
    }
    await sleep(retryMs)
  }
}
