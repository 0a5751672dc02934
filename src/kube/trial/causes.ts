import { matches } from '../api/label-selector.ts'
import {
  condition,
  type EndpointSlice,
  type KubeEvent,
  type Namespace,
  type NetworkPolicy,
  type Pod,
} from '../api/objects.ts'
import { type Finding, failure, inBrief, pass, warning } from './findings.ts'
import { busybox } from './objects.ts'

/** Names the cause of what the trial observes, in Kubernetes' own words. Pure. The cases are in test/kube/trial/causes.cases.txt. */

export interface PodFinding extends Finding {
  /** Waiting may change it. */
  isPending?: true
  /** The node lacks this image, or the image lacks BusyBox. */
  needsOtherImage?: true
  /** The node has no room for it. */
  isFull?: true
}

const words = (cause: { reason?: string; message?: string }): string =>
  inBrief([cause.reason, cause.message].filter(Boolean).join(': '))

const pending = (reason: string): PodFinding => ({ ...failure(reason), isPending: true })

const isFull = /Too many pods|Insufficient |^OutOf/
/** The node was just cordoned, or a policy keeps the pod away from it. */
const isKeptAway = /were unschedulable|didn't match Pod's node affinity|^(NodeAffinity|SchedulingGated)/

/** Undefined if the cause is a fault. */
function excused(why: string, reason: string): PodFinding | undefined {
  if (isFull.test(why)) return { ...warning(reason), isFull: true }
  return isKeptAway.test(why) ? warning(reason) : undefined
}

/** @param events those of this pod */
export function judgePod(pod: Pod | undefined, events: readonly KubeEvent[] = []): PodFinding {
  if (!pod || pod.metadata?.deletionTimestamp) return warning('something else deleted the pod')
  const { spec, status = {} } = pod
  if (!spec?.nodeName) {
    const scheduled = condition(pod, 'PodScheduled')
    if (!scheduled) return pending('no scheduler has looked at the pod. See `holdfast component status`')
    const why = words(scheduled)
    const reason = `the pod is not scheduled: ${why}`
    return excused(why, reason) ?? pending(reason)
  }
  if (status.phase === 'Failed' && status.reason) {
    const why = words(status)
    const reason = `kubelet refuses the pod: ${why}`
    return excused(why, reason) ?? failure(reason)
  }
  const { running, waiting, terminated } =
    status.containerStatuses?.find(({ name }) => name === 'trial')?.state ?? {}
  if (running && status.podIP) return pass('started')
  const state = words(terminated ?? waiting ?? {})
  if (
    state.startsWith('ErrImageNeverPull') ||
    (state.includes(busybox) && /no such file|not found/.test(state))
  )
    return { ...warning(`there is no image to try: ${state}`), needsOtherImage: true }
  if (terminated) return failure(`the container ended with code ${terminated.exitCode}: ${state}`)
  const event = events.findLast(({ type }) => type === 'Warning')
  const why = waiting?.message || !event ? state : words(event)
  return pending(why ? `the pod does not start: ${why}` : 'kubelet has not reported on the pod')
}

/** The last word of a pod's log about one step. */
export function judgeLog(log: string, step: string): Finding {
  const line = log.split('\n').findLast((one) => one.startsWith(`${step} `))
  if (line === undefined) return warning('the pod has not reported')
  if (line.startsWith(`${step} passed`)) return pass('passed')
  return failure(inBrief(line.slice(`${step} failed`.length)) || 'no answer')
}

const hasReady = (slices: readonly EndpointSlice[]): boolean =>
  slices.some(({ endpoints }) => endpoints?.some(({ conditions }) => conditions?.ready !== false))

/** @param slices of the Service kube-dns @param policies of kube-system */
export function whyNoDns(
  slices: readonly EndpointSlice[],
  policies: readonly NetworkPolicy[],
): string | undefined {
  if (!hasReady(slices)) return 'The Service kube-system/kube-dns has no ready endpoint'
  const server = { metadata: { labels: { 'k8s-app': 'kube-dns' } } }
  const names = policies
    .filter(({ spec }) => matches(spec?.podSelector ?? {}, server))
    .map(({ metadata }) => `kube-system/${metadata?.name}`)
  return names.length > 0 ? `The pods of DNS are subject to the NetworkPolicy ${names.join(', ')}` : undefined
}

export const whyNoService = (slices: readonly EndpointSlice[]): string =>
  hasReady(slices)
    ? 'The Service has ready endpoints, so check kube-proxy and the firewall there'
    : 'The Service got no ready endpoint from kube-controller-manager'

/** The conditions of a namespace are true while they hold up its deletion. */
export const obstaclesOf = ({ status }: Namespace) =>
  (status?.conditions ?? []).filter((one) => one.status === 'True')

/** The API groups that a namespace waits for, in what `whyStuck` says. */
export const undiscoveredIn = (reason: string): string[] => [
  ...new Set(/DiscoveryFailed: (.*)/.exec(reason)?.[1]?.match(/[\w.-]+(?=\/v\d)/g)),
]

export function whyStuck(namespace: Namespace): string {
  const { name, finalizers = [] } = namespace.metadata ?? {}
  const causes = obstaclesOf(namespace).map(words)
  if (causes.length === 0 && namespace.spec?.finalizers?.includes('kubernetes'))
    causes.push('kube-controller-manager has not emptied it')
  if (causes.length === 0)
    causes.push(`it has the finalizer ${[...finalizers, ...(namespace.spec?.finalizers ?? [])].join(', ')}`)
  return `namespace ${name} is stuck: ${causes.join('; ')}`
}
