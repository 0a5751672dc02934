import { installedLabel } from '../../base/constants.ts'
import { type PodStatus, steadyAfterMs, type WorkloadStatus } from '../../core/baseline/compare.ts'
import type { KubeApi } from '../api/api.ts'
import { collect } from '../api/collect.ts'
import { type LabelSelector, selectorText } from '../api/label-selector.ts'
import { type Deployment, isReady, type Pod } from '../api/objects.ts'
import { type Workload, whyUnready } from '../api/rollout.ts'
import { isCephNodeDaemon } from '../scheduling/operators.ts'
import { workloadKey } from '../scheduling/read.ts'
import { acceptAnnotation, ownerOf } from '../scheduling/replica.ts'
import { type ContainerStatus, containersOf } from './causes.ts'

/** Reads how many replicas each workload has. It lists few pods, because the controllers have counted the others. */

export interface ObservedWorkload extends WorkloadStatus {
  namespace: string
  uid: string
  /** Changes with its status. */
  version: string
  /** How many pods have its newest template. */
  updated: number
  /** Set if its pods were counted, because an operator owns them. */
  apiVersion?: string | undefined
  /** Undefined if `pods` is set already. */
  selector?: LabelSelector | undefined
  /** With a selector, which may also match the pods of other workloads. */
  owner?: { kind: string; name: string } | undefined
  /** Holdfast or kubeadm installs it. */
  isInstalled: boolean
  /** Its Helm release, as `NAMESPACE/NAME`. */
  release?: string | undefined
  acceptsOutage: boolean
  /** The labels of the node whose storage it serves. It is not meant to outlive that node. */
  servedNode?: Record<string, string> | undefined
  /** Why its controller cannot create pods. */
  failure?: { reason?: string; message?: string } | undefined
}

type Source = Pick<KubeApi, 'each'>

const controllerKinds = ['Deployment', 'StatefulSet', 'DaemonSet'] as const
/** Leaves out the pods of those controllers, and of Jobs. */
const otherPods = `/api/v1/pods?labelSelector=${encodeURIComponent('!pod-template-hash,!controller-revision-hash,!job-name')}`

export const acceptsOutage = (object: Pick<Pod, 'metadata'> | undefined): boolean =>
  object?.metadata?.annotations?.[acceptAnnotation] === 'any'

/** @returns them by `NAMESPACE/KIND/NAME` */
export async function readWorkloads(api: Source): Promise<Map<string, ObservedWorkload>> {
  const [others, ...ofControllers] = await Promise.all([
    readOtherWorkloads(api),
    ...controllerKinds.map((kind) =>
      collect(api, `/apis/apps/v1/${kind.toLowerCase()}s`, (one: Deployment) =>
        one.metadata?.deletionTimestamp ? [] : [ofController(kind, one)],
      ),
    ),
  ])
  return new Map([...others, ...ofControllers.flat()])
}

function ofController(kind: string, object: Deployment): [string, ObservedWorkload] {
  const { metadata, spec } = object
  const { namespace = '', name = '', uid = '', labels = {}, annotations = {} } = metadata ?? {}
  const status = (object.status ?? {}) as NonNullable<Workload['status']>
  const isDaemonSet = kind === 'DaemonSet'
  const desired = (isDaemonSet ? status['desiredNumberScheduled'] : spec?.replicas) ?? 0
  // A digest of the template would also change when an upgrade adds a default to it.
  const revision =
    annotations['deployment.kubernetes.io/revision'] ??
    annotations['deprecated.daemonset.template.generation'] ??
    status['updateRevision']
  const release = annotations['meta.helm.sh/release-name']
  return [
    workloadKey(namespace, { kind, name }),
    {
      namespace,
      uid,
      revision: `${uid.slice(0, 8)}/${revision}`,
      version: metadata?.resourceVersion ?? '',
      desired,
      ready: status[isDaemonSet ? 'numberReady' : 'readyReplicas'] ?? 0,
      updated: status[isDaemonSet ? 'updatedNumberScheduled' : 'updatedReplicas'] ?? 0,
      isRollingOut: whyUnready({ ...(object as Workload), kind }) !== undefined,
      selector: spec?.selector,
      owner: { kind, name },
      isInstalled:
        installedLabel in labels || (namespace === 'kube-system' && ['coredns', 'kube-proxy'].includes(name)),
      release: release && `${annotations['meta.helm.sh/release-namespace']}/${release}`,
      acceptsOutage: acceptsOutage(object) || acceptsOutage(spec?.template),
      servedNode: isCephNodeDaemon(labels) ? spec?.template?.spec?.nodeSelector : undefined,
      failure: object.status?.conditions?.find(({ type }) => type === 'ReplicaFailure'),
    },
  ]
}

export const isActive = ({ metadata, status }: Pod): boolean =>
  !metadata?.deletionTimestamp && !['Succeeded', 'Failed'].includes(status?.phase ?? '')

/** A Node owns its static pods, which the control plane's checks cover. Longhorn has an InstanceManager for each node. */
const boundToNodes = ['InstanceManager', 'Node']

/** The controller of a pod that is meant to keep running. */
export const controllerOf = (pod: Pod) =>
  pod.spec?.restartPolicy === 'Always' && isActive(pod)
    ? pod.metadata?.ownerReferences?.find(
        ({ controller, kind }) => controller && !boundToNodes.includes(kind),
      )
    : undefined

/** A workload whose pods are counted. */
export const ofPods = (namespace: string, uid: string, pods: readonly PodStatus[]): ObservedWorkload => ({
  namespace,
  uid,
  revision: uid.slice(0, 8),
  version: '',
  desired: pods.length,
  ready: pods.filter(({ isReady }) => isReady).length,
  updated: pods.length,
  isRollingOut: false,
  isInstalled: false,
  acceptsOutage: false,
  pods,
})

/** Pods that an operator or a plain ReplicaSet owns. */
async function readOtherWorkloads(api: Source): Promise<[string, ObservedWorkload][]> {
  const pods = await collect(api, otherPods, (pod: Pod) => {
    const [owner, namespace = ''] = [controllerOf(pod), pod.metadata?.namespace]
    return owner ? [{ namespace, owner, accepts: acceptsOutage(pod), status: statusOf(pod) }] : []
  })
  return [...Map.groupBy(pods, ({ namespace, owner }) => workloadKey(namespace, owner))].map(([key, own]) => {
    const { namespace = '', owner } = own[0] ?? {}
    const counted = ofPods(
      namespace,
      owner?.uid ?? '',
      own.map(({ status }) => status),
    )
    return [
      key,
      { ...counted, apiVersion: owner?.apiVersion, acceptsOutage: own.some(({ accepts }) => accepts) },
    ]
  })
}

/** Its pods, except those that are terminating. */
export async function readPods(
  api: Source,
  { namespace, uid, selector, owner }: ObservedWorkload,
): Promise<Pod[]> {
  const query = selector ? `?labelSelector=${encodeURIComponent(selectorText(selector))}` : ''
  function isOwn(pod: Pod): boolean {
    if (!selector) return !!pod.metadata?.ownerReferences?.some((one) => one.uid === uid)
    const { kind, name } = ownerOf(pod)
    // A controller adopts the pods that have none.
    return kind === 'Pod' || (kind === owner?.kind && name === owner.name)
  }
  const pods = await collect(api, `/api/v1/namespaces/${namespace}/pods${query}`, (pod: Pod) =>
    isActive(pod) && (selector || isOwn(pod)) ? [pod] : [],
  )
  // The name of an adopted ReplicaSet does not lead to its Deployment.
  return pods.some(isOwn) ? pods.filter(isOwn) : pods
}

/** When the container last ended by itself. The reason is unknown after a reboot, or if kubelet has removed it. */
export function crashedAtMs({ state, lastState, restartCount }: ContainerStatus): number | undefined {
  const exit = state?.terminated?.exitCode ? state.terminated : restartCount > 0 && lastState?.terminated
  return exit && !exit.reason?.endsWith('Unknown') ? Date.parse(exit.finishedAt ?? '') || 0 : undefined
}

export function statusOf(pod: Pod): PodStatus {
  // The node tests exercise the system's pods, so they get no time to settle.
  const settles =
    pod.metadata?.namespace !== 'kube-system' && !pod.spec?.containers.some((one) => one.readinessProbe)
  const steadyAt = containersOf(pod).map((one) => {
    const startedMs = Date.parse(one.state?.running?.startedAt ?? '') || 0
    if (crashedAtMs(one) !== undefined) return startedMs + steadyAfterMs.crash
    return startedMs + (settles ? steadyAfterMs.start : 0)
  })
  return {
    isReady: isReady(pod),
    hasStarted: containersOf(pod).some(({ state, restartCount }) => !state?.waiting || restartCount > 0),
    steadyAtMs: Math.max(0, ...steadyAt),
  }
}
