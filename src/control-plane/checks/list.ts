import { installedLabel, ports } from '../../base/constants.ts'
import { mapLimit } from '../../base/pool.ts'
import { apiServicesPath } from '../../kube/api/admission.ts'
import {
  type ApiService,
  type ClusterRoleBinding,
  condition,
  isTrue,
  type Namespace,
  type Pod,
} from '../../kube/api/objects.ts'
import { portsOfMaster } from '../../kube/network/reserved-ports.ts'
import { obstaclesOf, whyStuck } from '../../kube/smoke-test/causes.ts'
import { shortenMessage } from '../../kube/smoke-test/findings.ts'
import { pathOf } from '../../kube/smoke-test/namespaces.ts'
import { unhealthyConditions } from '../../kube/smoke-test/nodes.ts'
import { truncated } from '../../spec/nearest.ts'
import { youngMs } from './addons.ts'
import { nothingBlocks } from './admission.ts'
import { certificatesAreValid } from './certificates.ts'
import {
  type ApiCheck,
  type CheckOutcome,
  failed,
  notChecked,
  notCheckedYet,
  outcome,
  passed,
} from './check.ts'
import { claimsHaveData } from './claims.ts'
import { dnsHasEndpoints } from './dns.ts'
import { componentsRespond } from './processes.ts'
import { apiserversWrite, controllersLead } from './renewals.ts'

const rbac = '/apis/rbac.authorization.k8s.io/v1'

/** Also needed if their bindings were deleted with them. */
const essentialRoles = [
  'cluster-admin',
  'system:kube-controller-manager',
  'system:kube-scheduler',
  'system:node-proxier',
]

/** Kubernetes creates its default roles only when an apiserver starts. A component without its role stays Ready. */
export const builtInRoles: ApiCheck = {
  name: 'roles',
  title: 'The default ClusterRoles exist',
  async run(context) {
    const [roles, bindings] = await Promise.all([
      context.objects(`${rbac}/clusterroles`),
      context.objects<ClusterRoleBinding>(`${rbac}/clusterrolebindings`),
    ])
    const present = new Set(roles.map(({ metadata }) => metadata?.name))
    const needed = new Set([
      ...essentialRoles,
      ...bindings.filter(needsBuiltInRole).map(({ roleRef }) => roleRef?.name),
    ])
    const missing = [...needed].filter((name) => !present.has(name))
    if (missing.length === 0) return passed('all roles exist')
    const remedy = '`holdfast component restart kube-apiserver --rolling` recreates them'
    return failed(`missing: ${missing.join(', ')}. ${remedy}`)
  },
}

/** Skips Holdfast's own roles, which are named like their bindings, because the agents recreate them. */
const needsBuiltInRole = ({ metadata: { name, labels = {} } = {}, roleRef }: ClusterRoleBinding): boolean =>
  labels['kubernetes.io/bootstrapping'] === 'rbac-defaults' ||
  (installedLabel in labels && roleRef?.name !== name)

/** Skips static pods, which belong to the control plane or the administrator. Pure. */
function takenBy({ metadata, spec, status }: Pod, reserved: readonly number[]): number[] {
  const hasEnded = status?.phase === 'Failed' || status?.phase === 'Succeeded'
  if (hasEnded || metadata?.annotations?.['kubernetes.io/config.mirror'] !== undefined) return []
  return [...(spec?.containers ?? []), ...(spec?.initContainers ?? [])]
    .flatMap((container) => container.ports ?? [])
    .flatMap(({ hostPort = 0, protocol = 'TCP' }) =>
      protocol === 'TCP' && reserved.includes(hostPort) ? [hostPort] : [],
    )
}

/** Agents reserve these ports for the control plane, but an eBPF pod network bypasses their rules. */
export const portsAreFree: ApiCheck = {
  name: 'ports',
  title: 'No pod uses a control plane port',
  async run(context) {
    const { hosts, api } = context.declaration.cluster.spec
    const reserved = hosts ? portsOfMaster(api.port, false) : portsOfMaster(ports.apiserver, true)
    const masters = (await context.inventory()).machines.filter(({ role }) => role === 'master')
    const lists = await Promise.all(
      masters.map(({ id }) => context.objects<Pod>(`/api/v1/pods?fieldSelector=spec.nodeName%3D${id}`)),
    )
    const taken = lists
      .flat()
      .flatMap((pod) =>
        takenBy(pod, reserved).map(
          (port) =>
            `pod ${pod.metadata?.namespace}/${pod.metadata?.name} has hostPort ${port} on ${pod.spec?.nodeName}`,
        ),
      )
    if (taken.length === 0) return passed('none')
    return failed(
      `${taken.join('; ')}. That port is reserved for the control plane: use another port, or keep the pod off the masters`,
    )
  },
}

const maxNamed = 10
const maxConcurrentRequests = 4
/** Pods may take minutes to terminate, and thousands of objects to be deleted. */
const stuckAfterMs = { whileEmptied: 5 * 60_000, otherwise: 30_000 }

const unlessAny = (problems: readonly string[], summary: string): CheckOutcome =>
  outcome(truncated(problems, maxNamed), summary)

export const nodeConditions: ApiCheck = {
  name: 'node-conditions',
  title: 'Node conditions are healthy',
  async run(context) {
    const nodes = await context.nodes()
    const found = nodes.flatMap((node) =>
      unhealthyConditions(node).map((text) => ({ text: shortenMessage(text), node: node.metadata?.name })),
    )
    const problems = [...Map.groupBy(found, ({ text }) => text)].map(
      ([text, same]) => `${same.map(({ node }) => node).join(', ')}: ${text}`,
    )
    return unlessAny(nodes.length > 0 ? problems : ['the cluster has no nodes'], `${nodes.length} nodes`)
  },
}

export const apiServices: ApiCheck = {
  name: 'api-services',
  title: 'Every APIService is available',
  async run(context) {
    const all = await context.objects<ApiService>(apiServicesPath)
    const unavailable = all.filter((one) => !isTrue(one, 'Available'))
    const isNew = ({ metadata }: ApiService): boolean =>
      Date.now() - Date.parse(metadata?.creationTimestamp ?? '') < youngMs
    const isAddon = ({ metadata }: ApiService): boolean =>
      context.declaration.cluster.spec.addons.metricsServer && metadata?.name === 'v1beta1.metrics.k8s.io'
    const describe = (one: ApiService): string => {
      const { reason = 'it has no status yet', message } = condition(one, 'Available') ?? {}
      return shortenMessage(`${one.metadata?.name}: ${reason}${message ? `: ${message}` : ''}`)
    }
    const broken = unavailable.filter((one) => !isNew(one))
    if (broken.length > 0 || unavailable.length === 0)
      return unlessAny(broken.map(describe), `${all.length} available`)
    // The add-on's own check decides whether to wait for it.
    return (unavailable.every(isAddon) ? notChecked : notCheckedYet)(
      `just created: ${unavailable.map(describe).join('; ')}`,
    )
  },
}

const terminatingMs = ({ metadata }: Namespace): number =>
  Date.now() - Date.parse(metadata?.deletionTimestamp ?? '')

/**
 * The namespace controller reports an obstacle only after it has gone through all objects. It reports a failure
 * whenever deleting one kind takes more than a minute, and then continues.
 */
const isBeingEmptied = (namespace: Namespace): boolean =>
  namespace.spec?.finalizers?.includes('kubernetes') === true &&
  obstaclesOf(namespace).every(({ type }) => type === 'NamespaceDeletionContentFailure') &&
  terminatingMs(namespace) <= stuckAfterMs.whileEmptied

/** Kubernetes deletes the pods first, and may not set a condition until they are gone. */
function reasonsOf(namespace: Namespace, pods: readonly Pod[]): string[] {
  if (pods.length === 0) return isBeingEmptied(namespace) ? [] : [whyStuck(namespace)]
  if (terminatingMs(namespace) <= stuckAfterMs.whileEmptied) return []
  const names = pods.map(
    ({ metadata, spec }) =>
      `${metadata?.name} (${metadata?.finalizers?.join(', ') ?? `on ${spec?.nodeName}`})`,
  )
  return [
    shortenMessage(`namespace ${namespace.metadata?.name} is stuck on terminating pods: ${names.join(', ')}`),
  ]
}

export const noStuckNamespaces: ApiCheck = {
  name: 'namespaces',
  title: 'No namespace is stuck in Terminating',
  async run(context) {
    const slow = (await context.objects<Namespace>('/api/v1/namespaces')).filter(
      (one) => terminatingMs(one) > stuckAfterMs.otherwise,
    )
    const reasons = await mapLimit(slow, maxConcurrentRequests, async (one) =>
      reasonsOf(one, await context.objects<Pod>(`${pathOf(one)}/pods`)),
    )
    const unchecked = slow
      .filter(isBeingEmptied)
      .map(({ metadata }) => `${metadata?.name} is still being emptied`)
    return outcome(truncated(reasons.flat(), maxNamed), 'none', { unchecked: truncated(unchecked, maxNamed) })
  },
}

/** The API checks that `validate` runs for every control plane. */
export const apiChecks: readonly ApiCheck[] = [
  controllersLead,
  apiserversWrite,
  componentsRespond,
  dnsHasEndpoints,
  certificatesAreValid,
  claimsHaveData,
  nothingBlocks,
  builtInRoles,
  nodeConditions,
  apiServices,
  noStuckNamespaces,
  portsAreFree,
]
