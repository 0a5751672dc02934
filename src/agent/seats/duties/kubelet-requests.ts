import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Machine } from '../../../core/inventory.ts'
import type { KubeApi, KubeObject } from '../../../kube/api/api.ts'
import type { Node } from '../../../kube/api/objects.ts'
import {
  isKubeletRequest,
  isSignedWithPreviousKey,
  requestsPath as path,
} from '../../../state/pki/kubelet-request.ts'
import { type AgentContext, folders } from '../../context.ts'
import { forEach } from '../../controller.ts'
import { isNodeUnreachable } from '../../node/node-watch.ts'
import { watchObjects } from '../../object-watch.ts'
import { joinGroupOf } from './join-tokens.ts'

/** A CertificateSigningRequest. The apiserver fills in the requester, so that cannot be forged. */
export interface SigningRequest extends KubeObject {
  spec: { signerName: string; request: string; username: string; groups?: string[]; usages: string[] }
  status?: { conditions?: { type: string }[] }
}

type KnownMachine = Pick<Machine, 'id' | 'role' | 'address'>

/** Requests to other signers belong to users' workloads, so the agent does not read them. */
const kubeletPaths = ['kubelet-serving', 'kube-apiserver-client-kubelet'].map(
  (signer) => `${path}?fieldSelector=${encodeURIComponent(`spec.signerName=kubernetes.io/${signer}`)}`,
)
const maxReasons = 10

/**
 * Why a kubelet's CSR must not be approved; undefined if it is valid. Pure.
 *
 * - For serving: the node must request its own name and its machine's address.
 * - For joining: the machine must use its own join token and request its own name, and must not have joined yet.
 *
 * @param machines the live machines
 * @param nodes names of existing nodes, except those that may rejoin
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
  if (!machine) return `${username} is not a machine in this cluster`
  if (!serves && nodes.has(machine.id)) return `${machine.id} is already a node`
  const pem = Buffer.from(request, 'base64').toString('latin1')
  if (!isKubeletRequest(pem, machine.id, serves ? machine.address : undefined)) {
    return `not a valid kubelet CSR for ${machine.id}`
  }
  const needed = ['digital signature', serves ? 'server auth' : 'client auth']
  const allowed = [...needed, 'key encipherment']
  const fits = needed.every((one) => usages.includes(one)) && usages.every((one) => allowed.includes(one))
  return fits ? undefined : `unexpected key usages: ${usages.join(', ')}`
}

/** Whether a request with this machine's token really comes from it. */
type Proof = (request: SigningRequest, machine: string) => Promise<boolean>

/** Where workers can read each other's tokens, a request also needs the key of the node's previous certificate. */
export const verifyRequester =
  (
    { provider }: Pick<AgentContext, 'provider'>,
    readAuthorities = () => readFile(join(folders.pki, 'ca.crt'), 'utf8'),
  ): Proof =>
  async (request, machine) =>
    provider.keepsTokensApart === true || isSignedWithPreviousKey(request, machine, await readAuthorities())

/**
 * Approves valid kubelet CSRs. Other requests stay pending, in case the machine is listed later or an
 * operator decides. Returns the reasons. Kubernetes itself approves the renewal of a node's client certificate.
 * @param isProven an existing node may rejoin if this holds and its kubelet has stopped reporting.
 * @action keep-objects
 */
export async function approveKubeletRequests(
  api: Pick<KubeApi, 'each' | 'replace' | 'tryGet'>,
  machines: readonly KnownMachine[],
  isProven: Proof = async () => false,
): Promise<string[]> {
  const refused: string[] = []
  const refuses = ({ metadata, spec }: SigningRequest, nodes: ReadonlySet<string>): boolean => {
    const why = refusalOf(spec, machines, nodes)
    if (why && refused.length < maxReasons) refused.push(`${metadata?.name}: ${why}`.slice(0, 300))
    return why !== undefined
  }
  // Only valid requests from this cluster's machines are kept in memory.
  const open: SigningRequest[] = []
  for (const one of kubeletPaths) {
    await api.each<SigningRequest>(one, (request) => {
      if (isOurs(request) && !refuses(request, new Set())) open.push(request)
    })
  }
  await forEach(open, async (request) => {
    if (refuses(request, await joined(request))) return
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
  return refused.sort()

  /** Read from the API, because a watch may lag behind. */
  async function joined(request: SigningRequest): Promise<ReadonlySet<string>> {
    const taken = new Set<string>()
    for (const { id } of machines.filter((one) => request.spec.groups?.includes(joinGroupOf(one.id)))) {
      const node = await api.tryGet<Node>(`/api/v1/nodes/${id}`)
      if (node && !(isNodeUnreachable(node) && (await isProven(request, id)))) taken.add(id)
    }
    return taken
  }
}

function isOurs({ spec, status }: SigningRequest): boolean {
  if (status?.conditions?.length) return false
  if (spec.signerName === 'kubernetes.io/kubelet-serving') return true
  const isRenewal = spec.username.startsWith('system:node:')
  return spec.signerName === 'kubernetes.io/kube-apiserver-client-kubelet' && !isRenewal
}

/** Calls `onRequest` as soon as a kubelet CSR appears. Errors are reported where requests are approved. */
export function watchRequests(api: () => Promise<KubeApi>, onRequest: () => void): void {
  const essence = (request: SigningRequest): undefined => {
    if (isOurs(request)) onRequest()
  }
  for (const one of kubeletPaths)
    watchObjects(api, one, { essence, onChange: () => {}, reportWaiting: () => {} })
}
