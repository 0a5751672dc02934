import type { CheckResult } from '../../control-plane/checks/check.ts'
import { condition, type Pod } from '../../kube/api/objects.ts'
import { componentOf, isPodNetwork, workloadName } from '../../kube/kubeadm/pod-clients.ts'

/** Decides which system pods are failing, and where their error is. Pure. */

export interface Symptom {
  pod: Pod
  /** Undefined if the pod looks healthy, but a check that depends on it has failed. */
  state?: string
  /** What the pod's status says about the cause. */
  message?: string | undefined
  /** Undefined if the container has never run. */
  log?: { container: string; previous: boolean; hasExited: boolean }
}

type ContainerStatus = NonNullable<NonNullable<Pod['status']>['containerStatuses']>[number]

const startupMs = 60_000
/** A controller that loses its Lease in a failover exits after a longer run. */
const shortRunMs = 120_000
const crashLoopRestarts = 3

const ms = (time: string | undefined): number => Date.parse(time ?? '')

function crashOf({ name, state = {}, lastState, restartCount }: ContainerStatus, nowMs: number) {
  const exit = state.terminated ?? lastState?.terminated
  if (!exit || restartCount === 0) return undefined
  if (state.waiting && state.waiting.reason !== 'CrashLoopBackOff') return undefined
  if (state.running) {
    // Without a readiness probe, a container is ready until each crash. It has recovered once it outlives its last run.
    const ranMs = ms(exit.finishedAt) - ms(exit.startedAt)
    const isUnproven = ranMs < shortRunMs && nowMs - ms(state.running.startedAt) <= ranMs
    if (restartCount < crashLoopRestarts || !isUnproven) return undefined
  }
  const how = exit.reason === 'OOMKilled' ? exit.reason : `exit code ${exit.exitCode}`
  return {
    state: `is crashing (${how})`,
    message: exit.message,
    // For a waiting container, kubelet serves the last run by default. Source: `validateContainerLogStatus`.
    log: { container: name, previous: state.running !== undefined, hasExited: true },
  }
}

/** Undefined if the pod works or is still starting. */
export function symptomOf(pod: Pod, nowMs: number): Symptom | undefined {
  const { initContainerStatuses = [], containerStatuses = [] } = pod.status ?? {}
  const containers = [
    ...initContainerStatuses.filter(({ state }) => state?.terminated?.exitCode !== 0),
    ...containerStatuses,
  ]
  const [crash] = containers.flatMap((one) => crashOf(one, nowMs) ?? [])
  if (crash) return { pod, ...crash }
  const unready = containers.find(({ ready }) => !ready)
  const isLate = nowMs - ms(condition(pod, 'ContainersReady')?.lastTransitionTime) > startupMs
  if (!unready || !isLate) return undefined
  const { waiting, terminated } = unready.state ?? {}
  if (waiting) return { pod, state: `cannot start (${waiting.reason})`, message: waiting.message }
  return {
    pod,
    state: 'is not ready',
    log: { container: unready.name, previous: false, hasExited: !!terminated },
  }
}

export const nameOf = (pod: Pod): string =>
  componentOf(pod) ?? workloadName(pod).replace(/^kube-system\//, '')

export const mentions = ({ reason }: CheckResult, name: string | undefined): boolean =>
  reason.split(/[^\w.-]+|\.(?!\w)/).some((word) => word !== '' && word === name)

const podNetwork = 'CNI'

/** The components whose work a check tests, besides those that its reason mentions. */
const testedBy: Record<string, readonly string[]> = {
  'trial-pods': [podNetwork],
  'trial-dns': ['coredns', 'node-local-dns', 'nodelocaldns'],
  'trial-service': ['kube-proxy', podNetwork],
  'trial-network': [podNetwork],
  'trial-secrets': ['kube-apiserver'],
  'trial-namespace': ['kube-controller-manager'],
  coredns: ['coredns'],
  metrics: ['metrics-server'],
}

/** Undefined unless one of the failed checks depends on the pod. */
export function asSuspect(pod: Pod, failed: readonly CheckResult[]): Symptom | undefined {
  const name = isPodNetwork(pod) ? podNetwork : nameOf(pod)
  const isTested = (check: CheckResult): boolean =>
    testedBy[check.name]?.includes(name) ||
    (check.name.startsWith('trial-') &&
      (mentions(check, name) || (name === 'kube-scheduler' && mentions(check, 'scheduler'))))
  if (!failed.some(isTested)) return undefined
  if (!pod.spec?.nodeName)
    return { pod, state: 'is not scheduled', message: condition(pod, 'PodScheduled')?.message }
  return { pod, log: { container: pod.spec.containers[0]?.name ?? '', previous: false, hasExited: false } }
}
