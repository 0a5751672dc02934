import type { KubeObject } from '../api/api.ts'
import { condition, type Pod } from '../api/objects.ts'

/** Why a pod is not ready, in Kubernetes' own words. Pure. */

export interface KubeEvent {
  type?: string
  reason?: string
  message?: string
  lastTimestamp?: string | null
  eventTime?: string | null
  involvedObject: { uid?: string }
}

export interface Cause {
  reason: string
  /** `stuck`: waiting is unlikely to help. */
  state: 'starting' | 'crashing' | 'stuck'
  /** Of the container that crashes. */
  restarts?: number | undefined
}

export type ContainerStatus = NonNullable<NonNullable<Pod['status']>['containerStatuses']>[number]

export const containersOf = ({ status }: Pod): ContainerStatus[] => [
  ...(status?.initContainerStatuses ?? []),
  ...(status?.containerStatuses ?? []),
]

/** Reasons from the kubelet and the controllers that usually need a user to act. */
const lasting =
  /^(InvalidImageName|ErrImageNeverPull|CreateContainerConfigError|VolumeMismatch|ClaimLost)|^(ErrImagePull|ImagePullBackOff|FailedMount|FailedCreate|ProvisioningFailed):.*(not found|does not exist|forbidden|denied|unauthorized)/is

export function causeOf(from: { reason?: string; message?: string } | undefined): Cause | undefined {
  const reason = [from?.reason, from?.message].filter(Boolean).join(': ')
  return reason ? { reason, state: lasting.test(reason) ? 'stuck' : 'starting' } : undefined
}

/** An object's last event, if that is a warning. */
export function warningOf({ metadata }: KubeObject, events: readonly KubeEvent[]): Cause | undefined {
  const timeOf = (event: KubeEvent): number => Date.parse(event.lastTimestamp ?? event.eventTime ?? '') || 0
  const last = events
    .filter(({ involvedObject }) => involvedObject.uid === metadata?.uid)
    .sort((one, other) => timeOf(one) - timeOf(other))
    .at(-1)
  return last?.type === 'Warning' ? causeOf(last) : undefined
}

/** @param known a cause that the caller has found in another object */
export function whyPodUnready(pod: Pod, events: readonly KubeEvent[], known?: Cause): Cause {
  const [ofContainer] = containersOf(pod).flatMap((one) =>
    one.ready ? [] : (whyContainerUnready(one) ?? []),
  )
  const first = known ?? ofContainer
  const unscheduled = causeOf(condition(pod, 'PodScheduled'))
  if (first) return unscheduled ? { ...first, reason: `${first.reason}; ${unscheduled.reason}` } : first
  return (
    unscheduled ??
    warningOf(pod, events) ??
    causeOf(condition(pod, 'Ready')) ?? { reason: `it is ${pod.status?.phase}`, state: 'starting' }
  )
}

function whyContainerUnready({
  name,
  state = {},
  lastState,
  restartCount,
}: ContainerStatus): Cause | undefined {
  const { waiting, terminated } = state
  if (waiting?.reason !== 'CrashLoopBackOff' && !terminated?.exitCode)
    return ['ContainerCreating', 'PodInitializing'].includes(waiting?.reason ?? '')
      ? undefined
      : causeOf(waiting)
  const exit = terminated ?? lastState?.terminated
  const detail = exit
    ? `container ${name} exited with code ${exit.exitCode} (${causeOf(exit)?.reason})`
    : waiting?.message
  return { reason: `CrashLoopBackOff: ${detail}`, state: 'crashing', restarts: restartCount }
}
