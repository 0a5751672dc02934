import { randomUUID } from 'node:crypto'
import { availableParallelism } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { ports } from '../../../base/constants.ts'
import { messageOf } from '../../../base/errors.ts'
import { timestamp } from '../../../base/time-limit.ts'
import { blockerIn, isWebhookUnreachable } from '../../../kube/api/admission.ts'
import { isKubeReason, type KubeApi, kubeApi } from '../../../kube/api/api.ts'
import type { Node } from '../../../kube/api/objects.ts'
import type { MasterFacts } from '../../../kube/config/kubeadm-config.ts'
import { putIfUnchanged } from '../../../kube/etcd/key-values.ts'
import { formatIpv4, tryRange } from '../../../spec/cidr.ts'
import { isPlugin } from '../../../spec/networking.ts'
import { readKubeconfig } from '../../../state/pki/kubeconfig.ts'
import { command } from '../../command.ts'
import { type AgentContext, adminConf } from '../../context.ts'
import { readEtcdClientPki } from '../../etcd/client-pki.ts'
import { nodeFacts } from '../../facts.ts'
import { newNode, wouldRegister } from '../../node/registration.ts'
import { repeat } from '../../scheduler.ts'
import { isStopped } from '../../stopped.ts'
import { hasNetwork, hasWebhooks } from './first-contact.ts'

const nodesInEtcd = '/registry/minions'
const pollIntervalMs = 1_000
const withoutWebhooksMs = 5_000
/** Kubernetes gets this many polls to give a Node its pod CIDR and address. */
const maxPolls = 3
/** A reachable webhook responds within this time. */
const webhookMs = 2_000
const rangeSize = 256

/**
 * The last resort of a master whose apiserver is the only one, or one of several new ones. That apiserver reaches no
 * webhook before its Node has an address and a pod CIDR, and webhooks may guard each of these writes. So the master
 * writes them to etcd itself. This gives it a network and no more: the Node becomes Ready only after the webhooks have
 * admitted kubelet's own request. Never returns, unless users bring their own pod network.
 */
export async function seedNodeIfStuck(context: AgentContext, ownNode: () => Node | undefined): Promise<void> {
  if (isPlugin(context.cluster.spec.networking.kind)) return
  let [polls, uid] = [0, ownNode()?.metadata?.uid]
  return repeat(context, 'own node', pollIntervalMs, async () => {
    const own = ownNode()
    const isIdle = hasNetwork(context, own) || isStopped('kubelet') || isStopped('kube-apiserver')
    polls = isIdle || own?.metadata?.uid !== uid ? 0 : polls + 1
    uid = own?.metadata?.uid
    if (!isIdle) await seedIfStuck(context, polls > maxPolls)
  })
}

/** @action boot-machine */
async function seedIfStuck(context: AgentContext, isLate: boolean): Promise<void> {
  const { address, machineId } = context.identity
  const server = `https://${address}:${ports.apiserver}`
  const api = kubeApi({ ...(await readKubeconfig(adminConf)), server, writeTimeoutMs: webhookMs })
  try {
    // A new cluster grants no permissions yet, and has no webhooks.
    if (!(await hasWebhooks(api).catch(() => false))) return await sleep(withoutWebhooksMs)
    const { ranges, own, revision } = await readNodes(api, machineId)
    if (own ? !isLate || hasNetwork(context, own) : !(await cannotReachWebhook(context))) return
    const range = own?.spec?.podCIDR || freePodCidr(context.cluster.spec.networking.podCidr, ranges)
    if (!range) throw new Error('no pod CIDR is available')
    if (own) await respectRefusal(api, machineId, range)
    const node = seededNode(await nodeFacts(context), own, range)
    const etcd = {
      endpoints: [`https://127.0.0.1:${ports.etcd.main.client}`],
      ...(await readEtcdClientPki()),
    }
    // If any Node has changed since the list, it may have taken this CIDR. The next poll retries.
    const isWritten = await putIfUnchanged(etcd, {
      folder: nodesInEtcd,
      name: machineId,
      value: JSON.stringify(node),
      revision,
    })
    // Some Node fields are set only during registration, which kubelet repeats only after a restart.
    if (isWritten && !own) await command('systemctl', ['try-restart', 'kubelet'])
  } finally {
    api.close()
  }
}

/** False if a webhook or a policy denies the request: a denial is never bypassed. */
const cannotReachWebhook = (context: AgentContext): Promise<boolean> =>
  wouldRegister(context, webhookMs).then(
    () => false,
    (error: unknown) => isKubeReason(error, 'Timeout') || isWebhookUnreachable(messageOf(error)),
  )

/** @throws KubeApiError if a webhook or a policy denies this pod CIDR for the Node. */
async function respectRefusal(api: KubeApi, name: string, podCIDR: string): Promise<void> {
  const patch = { spec: { podCIDR, podCIDRs: [podCIDR] } }
  await api.patch(`/api/v1/nodes/${name}?dryRun=All`, patch).catch((error: unknown) => {
    if (blockerIn(messageOf(error)) && !isWebhookUnreachable(messageOf(error))) throw error
  })
}

async function readNodes(
  api: KubeApi,
  name: string,
): Promise<{ ranges: Set<string>; own: Node | undefined; revision: number }> {
  const ranges = new Set<string>()
  let own: Node | undefined
  const revision = await api.each<Node>('/api/v1/nodes', (node) => {
    ranges.add(node.spec?.podCIDR ?? '')
    if (node.metadata?.name === name) own = node
  })
  return { ranges, own, revision: Number(revision) }
}

/** Returns the last free /24, because the controller-manager allocates from the start of the pod CIDR. Pure. */
export function freePodCidr(podCidr: string, taken: ReadonlySet<string>): string | undefined {
  const { first = 0, last = 0 } = tryRange(podCidr) ?? {}
  for (let start = last + 1 - rangeSize; start >= first; start -= rangeSize) {
    const range = `${formatIpv4(start)}/24`
    if (!taken.has(range)) return range
  }
  return undefined
}

/** The Node as etcd stores it. An apiserver reads JSON there as well as its own encoding. */
export function seededNode(facts: MasterFacts, found: Node | undefined, podCIDR: string): object {
  const { metadata, spec, status } = found ?? unregistered(facts)
  const others = (status?.addresses ?? []).filter(({ type }) => type !== 'InternalIP')
  return {
    apiVersion: 'v1',
    kind: 'Node',
    metadata: { ...metadata, resourceVersion: undefined },
    spec: { ...spec, podCIDR, podCIDRs: [podCIDR] },
    status: { ...status, addresses: [{ type: 'InternalIP', address: facts.address }, ...others] },
  }
}

function unregistered(facts: MasterFacts): Node {
  const { metadata, spec } = newNode(facts)
  const creationTimestamp = timestamp()
  // kubelet admits pods, even static ones, only if they fit into its Node. It corrects these numbers later.
  const space = {
    cpu: String(availableParallelism()),
    memory: String(facts.machine.memoryBytes),
    pods: '110',
  }
  // kubelet requests its serving certificate for the addresses that it finds here.
  const addresses = [{ type: 'Hostname', address: facts.nodeName }]
  const status = { addresses, capacity: space, allocatable: space }
  const notReady = { key: 'node.kubernetes.io/not-ready', effect: 'NoSchedule' } as const
  return {
    metadata: { ...metadata, uid: randomUUID(), creationTimestamp },
    spec: { ...spec, taints: [...(spec?.taints ?? []), notReady] },
    status,
  }
}
