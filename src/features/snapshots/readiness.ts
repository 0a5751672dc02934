import { type LabelSelector, matches } from '../../kube/api/label-selector.ts'
import type { Pod } from '../../kube/api/objects.ts'
import { type Workload, whyUnready } from '../../kube/api/rollout.ts'
import { type Cause, causeOf, type KubeEvent, warningOf, whyPodUnready } from '../../kube/workloads/causes.ts'
import { valueAt } from '../../spec/value-at.ts'
import { noVolume, volumeNameOf } from './claims.ts'
import { type AnyObject, controllerOf, type Item, isClaim, nameOf, podVolumes, typeOf } from './objects.ts'
import type { Readiness, Step } from './step.ts'

/** Whether a workload runs as it did in the snapshot, and if not, why. Pure. */

export interface Observed {
  pods: readonly AnyObject[]
  claims: readonly AnyObject[]
  events: readonly KubeEvent[]
}

export interface Verdict extends Readiness, Pick<Cause, 'restarts'> {
  state: 'done' | Cause['state']
}

const rolloutTypes = ['deployment.apps', 'statefulset.apps', 'daemonset.apps']

/** PVCs, built-in workloads, and custom resources that run pods themselves. */
export function hasReadiness({ object, resource }: Item, pastPods: readonly AnyObject[]): boolean {
  if (resource.isCustom) return podsOf(object, pastPods).length > 0
  const type = typeOf(object)
  if (type === 'replicaset.apps')
    return controllerOf(object)?.kind !== 'Deployment' && !!object.spec?.['replicas']
  return [...rolloutTypes, 'replicationcontroller', 'pod', 'persistentvolumeclaim'].includes(type)
}

function podsOf(workload: AnyObject, pods: readonly AnyObject[]): AnyObject[] {
  const isOwn = (pod: AnyObject): boolean =>
    typeOf(workload) === 'deployment.apps'
      ? controllerOf(pod)?.kind === 'ReplicaSet' && matches(workload.spec?.['selector'] as LabelSelector, pod)
      : [pod.metadata.uid, controllerOf(pod)?.uid].includes(workload.metadata.uid)
  return pods.filter((pod) => !pod.metadata.deletionTimestamp && isOwn(pod))
}

const conditionOf = ({ status }: AnyObject, type: string) =>
  Array.isArray(status?.conditions) ? status.conditions.find((one) => one.type === type) : undefined

const isReady = (pod: AnyObject): boolean =>
  conditionOf(pod, 'Ready')?.status === 'True' || pod.status?.phase === 'Succeeded'

function counts({ object, resource }: Item, pods: readonly AnyObject[]): [ready: number, desired: number] {
  const { spec = {}, status = {} } = object
  if (isClaim(object)) return [Number(status.phase === 'Bound'), 1]
  if (resource.isCustom || typeOf(object) === 'pod') {
    const own = podsOf(object, pods).filter(
      (pod) => !resource.isCustom || pod.spec?.['restartPolicy'] === 'Always',
    )
    return [own.filter(isReady).length, own.length]
  }
  return typeOf(object) === 'daemonset.apps'
    ? [Number(status['numberReady'] ?? 0), Number(status['desiredNumberScheduled'] ?? 0)]
    : [Number(status['readyReplicas'] ?? 0), Number(spec['replicas'] ?? 1)]
}

/** @param live undefined if the object does not exist */
export function judge(
  step: Step,
  pastPods: readonly AnyObject[],
  live: AnyObject | undefined,
  now: Observed,
): Verdict {
  const { item } = step
  const [ran, wanted] = counts(item, pastPods)
  if (!live) {
    const required = controllerOf(item.object) ? 0 : ran
    return {
      ready: 0,
      desired: wanted,
      required,
      reason: 'it has been deleted',
      state: required ? 'stuck' : 'done',
    }
  }
  const [reported, present] = counts({ ...item, object: live }, now.pods)
  const isRollout = rolloutTypes.includes(typeOf(live))
  const isStale =
    isRollout &&
    Number(live.status?.['observedGeneration'] ?? 0) < Number(valueAt(live, ['metadata', 'generation']))
  const desired = item.resource.isCustom || isStale ? Math.max(present, wanted) : present
  // The status may still count pods that were just deleted.
  const ready = isClaim(live) ? reported : Math.min(reported, podsOf(live, now.pods).length)
  // A PVC without a volume may wait for its first consumer, and a copy's workloads may all depend on a withheld volume.
  const isExcused = isClaim(live)
    ? [undefined, noVolume].includes(volumeNameOf(live))
    : now.claims.some((one) => volumeNameOf(one) === noVolume) &&
      step.item.object.metadata.namespace !== live.metadata.namespace
  const required = isExcused ? 0 : Math.min(step.volume ? 1 : ran, desired)
  const rollout =
    isRollout && required > 0 && required === desired && !whyUnready(item.object as Workload)
      ? whyUnready(live as Workload)
      : undefined
  if (ready >= desired && !rollout) return { ready, desired, required, state: 'done' }
  const found = isClaim(live) ? whyUnbound(live, now) : whyNotRunning(live, now)
  const cause: Cause = found ?? { reason: rollout ?? 'it is waiting for its pods', state: 'starting' }
  return { ready, desired, required, ...cause, ...(ready >= required && !rollout && { state: 'done' }) }
}

function whyUnbound(claim: AnyObject | undefined, now: Observed): Cause | undefined {
  if (!claim) return { reason: 'it does not exist', state: 'stuck' }
  const [phase, volume] = [claim.status?.phase, volumeNameOf(claim)]
  if (phase === 'Bound') return undefined
  if (phase === 'Lost' || volume === noVolume) return { reason: 'it has no volume', state: 'stuck' }
  return (
    warningOf(claim, now.events) ?? {
      reason: `it is waiting for ${volume ? `volume ${volume}` : 'a volume'}`,
      state: 'starting',
    }
  )
}

const about = (name: string, cause: Cause | undefined): Cause[] =>
  cause ? [{ ...cause, reason: `${name}: ${cause.reason}` }] : []

function whyNotRunning(workload: AnyObject, now: Observed): Cause | undefined {
  const causes = podsOf(workload, now.pods)
    .filter((pod) => !isReady(pod))
    .flatMap((pod) => about(nameOf(pod), withRollbackHint(whyUnreadyWithClaims(pod, now), pod, workload)))
  // A pod that is still starting may be all that the workload needs.
  return (
    causes.find(({ state }) => state === 'starting') ??
    causes[0] ??
    causeOf(conditionOf(workload, 'ReplicaFailure')) ??
    warningOf(workload, now.events)
  )
}

/** A StatefulSet's rollout waits for an unready pod, even if the template that broke it has been reverted. */
function withRollbackHint(cause: Cause, { metadata }: AnyObject, workload: AnyObject): Cause {
  const isOutdated =
    typeOf(workload) === 'statefulset.apps' &&
    !valueAt(workload, ['spec', 'updateStrategy', 'rollingUpdate', 'partition']) &&
    metadata.labels?.['controller-revision-hash'] !== workload.status?.['updateRevision']
  const hint = `It still uses the previous template. Replace it with \`kubectl delete pod ${metadata.name} -n ${metadata.namespace}\``
  return isOutdated ? { ...cause, reason: `${cause.reason}. ${hint}` } : cause
}

function whyUnreadyWithClaims(pod: AnyObject, now: Observed): Cause {
  const [ofClaim] = podVolumes(pod).flatMap((volume) => {
    const name = volume['persistentVolumeClaim']?.claimName
    const claim = now.claims.find(({ metadata }) => metadata.name === name)
    return name ? about(`persistentvolumeclaim/${name}`, whyUnbound(claim, now)) : []
  })
  return whyPodUnready(pod as Pod, now.events, ofClaim)
}
