import { nodeLeasesPath } from '../../base/constants.ts'
import { messageOf } from '../../base/errors.ts'
import { definitionOf } from '../../clouds/registry.ts'
import type { Machine } from '../../core/inventory.ts'
import { apiServicesPath, type Blocker, blockerIn, webhookPaths } from '../../kube/api/admission.ts'
import { exemptionName, hasExemption } from '../../kube/api/exempt-joining.ts'
import {
  type ApiService,
  type DaemonSet,
  type Deployment,
  isTrue,
  type KubeEvent,
  type Node,
  type Service,
  type WebhookConfiguration,
} from '../../kube/api/objects.ts'
import { newKubeletRequest, requestsPath } from '../../state/pki/kubelet-request.ts'
import { type ApiCheck, outcome, warned } from './check.ts'
import type { ApiContext } from './context.ts'
import { leaseRequestMs, systemLeases, webhooksForLeases, withoutLeader } from './controller-leases.ts'
import { reporting, stoppedMachines } from './stopped.ts'

/** What was rejected, and either the apiserver's message or the responsible webhook or policy. */
type Refusal = readonly [what: string, cause: string | Blocker]

/** A Deployment or a DaemonSet. */
type Workload = Deployment & {
  status?: Pick<NonNullable<DaemonSet['status']>, 'desiredNumberScheduled' | 'currentNumberScheduled'>
}

/** A webhook configuration or an APIService. */
type Caller = Pick<ApiService, 'metadata' | 'spec'> & Pick<WebhookConfiguration, 'webhooks'>

const longestDetail = 200
/** Whatever blocks some machines usually blocks all, so testing a few is enough. */
const maxMachines = 3

/**
 * Identifies what rejects Holdfast's writes. Agents report their own rejections. Kubelet and controller requests are
 * replayed as dry runs, but only where something is missing, so a healthy cluster sees no writes at all.
 */
export const nothingBlocks: ApiCheck = {
  name: 'admission',
  title: 'No webhook, policy or quota blocks Holdfast',
  async run(context) {
    const refusals = await Promise.all([
      ofAgents(context),
      ofKubelets(context),
      ofPods(context),
      ofControllers(context),
    ])
    const result = outcome(describe(refusals.flat()), 'nothing is blocked')
    const exempting = result.ok ? await withExemption(context) : []
    if (exempting.length > 0) {
      const reason = `joining machines bypass the webhooks in ${exempting.join(', ')}. If no restore is running, remove their match condition ${exemptionName}`
      return warned(reason)
    }
    // With seats, apiservers call Services by pod IP; with kubeadm they do not.
    const external =
      result.ok && definitionOf(context.declaration.cluster.spec).controlPlane === 'seats'
        ? await behindExternalNames(context)
        : []
    if (external.length === 0) return result
    const reason = `new masters cannot call ${external.join(', ')}: ExternalName Services are not supported. Use a \`url\`, or a Service with an EndpointSlice`
    return warned(reason)
  },
}

/** The webhook configurations in which an interrupted restore left its exemption. */
async function withExemption(context: ApiContext): Promise<string[]> {
  const lists = await Promise.all(webhookPaths.map((path) => context.objects<WebhookConfiguration>(path)))
  return lists.flat().flatMap((one) => (hasExemption(one) ? [one.metadata?.name ?? ''] : []))
}

function describe(refusals: readonly Refusal[]): string[] {
  const found = new Map<string, { blocker: Blocker; blocked: Set<string> }>()
  for (const [what, cause] of refusals) {
    const blocker = typeof cause === 'string' ? blockerIn(cause) : cause
    if (!blocker) continue
    const entry = found.get(blocker.name) ?? { blocker, blocked: new Set<string>() }
    entry.blocked.add(what)
    found.set(blocker.name, entry)
  }
  return [...found.values()].map(({ blocker: { name, detail, remedy }, blocked }) => {
    const shown = detail.length > longestDetail ? `${detail.slice(0, longestDetail)}…` : detail
    return `${name} blocks ${[...blocked].join(', ')} (${shown}). ${remedy}`
  })
}

async function ofAgents(context: ApiContext): Promise<Refusal[]> {
  const { machines } = await context.inventory()
  const reports = await Promise.all(machines.map(({ id }) => context.heartbeat(id)))
  return reports.flatMap((report) =>
    Object.entries(report?.waiting ?? {}).map(
      ([part, why]): Refusal => [`${part} on ${report?.machine}`, why],
    ),
  )
}

async function ofKubelets(context: ApiContext): Promise<Refusal[]> {
  const [{ machines }, nodes] = await Promise.all([context.inventory(), context.nodes()])
  const stopped = await stoppedMachines(context, reporting)
  const asked = machines
    .filter(({ id, state }) => state === 'running' && !stopped.has(id))
    .map(async (machine) => {
      const node = nodes.find(({ metadata }) => metadata?.name === machine.id)
      const isHealthy =
        isTrue(node, 'Ready') && (await context.kubeletHealth(machine.id).catch(() => '')) !== ''
      return isHealthy ? [] : [{ machine, node }]
    })
  const unhealthy = (await Promise.all(asked)).flat().slice(0, maxMachines)
  return (await Promise.all(unhealthy.map(({ machine, node }) => ofKubelet(context, machine, node)))).flat()
}

async function ofKubelet(context: ApiContext, machine: Machine, node: Node | undefined): Promise<Refusal[]> {
  const { id, group, zone } = machine
  const declared = context.declaration.groups.find(({ metadata }) => metadata.name === group)?.spec.nodeLabels
  const labels = node?.metadata?.labels ?? {
    'kubernetes.io/hostname': id,
    'kubernetes.io/os': 'linux',
    'topology.kubernetes.io/zone': zone,
    'holdfast.dev/group': group,
    ...declared,
  }
  const tried = [
    refusal(context, `certificates for ${id}`, 'POST', requestsPath, newKubeletRequest(id).object),
  ]
  if (!isTrue(node, 'Ready')) {
    tried.push(
      refusal(context, `the registration of ${id}`, 'POST', '/api/v1/nodes', {
        metadata: { name: id, labels },
      }),
      refusal(context, `the Lease of ${id}`, 'POST', nodeLeasesPath, { metadata: { name: id } }),
      refusal(context, `the Lease of ${id}`, 'PATCH', `${nodeLeasesPath}/${id}`, {}),
      refusal(context, `changes to the Node ${id}`, 'PATCH', `/api/v1/nodes/${id}`, {}),
      refusal(context, `the status of ${id}`, 'PATCH', `/api/v1/nodes/${id}/status`, {}),
    )
  }
  return (await Promise.all(tried)).flat()
}

/** Controllers without a leader change nothing, so the other checks may all miss the problem. */
async function ofControllers(context: ApiContext): Promise<Refusal[]> {
  const tried = (await withoutLeader(context)).map(async (name): Promise<Refusal[]> => {
    const what = `the Lease of ${name}`
    const startedMs = performance.now()
    const refused = await refusal(context, what, 'PATCH', `${systemLeases}/${name}`, {})
    if (refused.length > 0 || performance.now() - startedMs < leaseRequestMs) return refused
    // A webhook that fails open rejects nothing, so no response identifies it.
    const webhooks = await webhooksForLeases(context)
    const blocker: Blocker = {
      name: webhooks.map((webhook) => `webhook "${webhook}"`).join(' or '),
      detail: `writes exceed the controllers' ${leaseRequestMs / 1000} s timeout`,
      remedy: 'Fix the webhook server, or exempt kube-system from it',
    }
    return webhooks.length > 0 ? [[what, blocker]] : []
  })
  return (await Promise.all(tried)).flat()
}

/** Webhooks and aggregated APIs that apiservers cannot call by pod IP. */
async function behindExternalNames(context: ApiContext): Promise<string[]> {
  const paths = [...webhookPaths, apiServicesPath]
  const [services, ...lists] = await Promise.all([
    context.objects<Service>('/api/v1/services'),
    ...paths.map((path) => context.objects<Caller>(path)),
  ])
  const isExternal = (wanted: { namespace?: string; name?: string } | undefined): boolean =>
    services.some(
      ({ metadata, spec }) =>
        spec?.type === 'ExternalName' &&
        metadata?.name === wanted?.name &&
        metadata?.namespace === wanted?.namespace,
    )
  return lists
    .flat()
    .filter(({ spec, webhooks = [] }) =>
      [spec, ...webhooks.map((one) => one.clientConfig)].some((one) => isExternal(one?.service)),
    )
    .map(({ metadata }) => metadata?.name ?? '')
}

async function ofPods(context: ApiContext): Promise<Refusal[]> {
  const lists = await Promise.all(
    ['daemonsets', 'deployments'].map((kind) =>
      context.objects<Workload>(`/apis/apps/v1/namespaces/kube-system/${kind}`),
    ),
  )
  const lacking = lists.flat().filter((workload) => isOurs(workload) && lacksPods(workload))
  return (await Promise.all(lacking.map((workload) => ofWorkload(context, workload)))).flat()
}

const isOurs = ({ metadata }: Workload): boolean =>
  ['kube-proxy', 'coredns'].includes(metadata?.name ?? '') ||
  Object.keys({ ...metadata?.annotations, ...metadata?.labels }).some((key) =>
    key.startsWith('holdfast.dev/'),
  )

const lacksPods = ({ spec, status }: Workload): boolean =>
  (status?.currentNumberScheduled ?? 0) < (status?.desiredNumberScheduled ?? 0) ||
  (status?.replicas ?? 0) < (spec?.replicas ?? 0) ||
  isTrue({ status: status ?? {} }, 'ReplicaFailure')

/**
 * A rule may apply only to the controller's requests, and a controller backs off after each rejection, so its last
 * error is reported too.
 */
async function ofWorkload(context: ApiContext, { metadata, spec, status }: Workload): Promise<Refusal[]> {
  const what = `the pods of ${metadata?.name}`
  const pod = {
    ...spec?.template,
    metadata: { ...spec?.template?.metadata, generateName: `${metadata?.name}-` },
  }
  const now = await refusal(context, what, 'POST', '/api/v1/namespaces/kube-system/pods', pod)
  if (now.length > 0) return now
  // Events are in a separate etcd cluster, which may be down.
  const events = await context.objects<KubeEvent>('/api/v1/namespaces/kube-system/events').catch(() => [])
  const last = events.findLast(
    ({ involvedObject, reason }) => reason === 'FailedCreate' && involvedObject?.uid === metadata?.uid,
  )
  return [last, ...(status?.conditions ?? [])].map((source) => [
    `${what}, on their controller's last attempt`,
    source?.message ?? '',
  ])
}

async function refusal(
  context: ApiContext,
  what: string,
  ...request: Parameters<ApiContext['dryRun']>
): Promise<Refusal[]> {
  const message = await context.dryRun(...request).then(() => '', messageOf)
  return blockerIn(message) ? [[what, message]] : []
}
