import type { KubeObject } from '../../kube/api/api.ts'
import { copyOf } from './exact-json.ts'

/** Which parts of each kind of object are compared and restored. Pure. */

export interface OwnerReference {
  apiVersion: string
  kind: string
  name: string
  uid: string
  controller?: boolean
}

export type ManagedFields = Partial<
  Record<'manager' | 'operation' | 'apiVersion' | 'subresource' | 'time', string>
>

/** Any object, with the fields that some kinds have. */
export interface AnyObject extends KubeObject {
  apiVersion: string
  kind: string
  metadata: NonNullable<KubeObject['metadata']> & {
    name: string
    generateName?: string
    ownerReferences?: OwnerReference[]
    finalizers?: string[]
    managedFields?: ManagedFields[]
  }
  type?: string
  data?: unknown
  spec?: Record<string, unknown>
  /** Bindings only. */
  subjects?: { kind?: string; name?: string; namespace?: string }[]
  status?: {
    phase?: string
    conditions?: {
      type: string
      status: string
      reason?: string
      message?: string
      lastTransitionTime?: string
    }[]
    [field: string]: unknown
  }
}

/** A kind of object that an API serves. */
export interface Resource {
  /** Empty for the core group. */
  group: string
  version: string
  plural: string
  kind: string
  /** Every name that kubectl accepts for it, in lower case. */
  names: readonly string[]
  isNamespaced: boolean
  /** Defined by a CRD. */
  isCustom: boolean
}

/** An object with its resource. */
export interface Item {
  resource: Resource
  object: AnyObject
  /** Set if it is in a namespace other than the one that is restored. */
  namespace?: string | undefined
}

/** An annotation on restored objects: their UID in the snapshot. */
export const restoredFrom = 'holdfast.dev/restored-from'
/** An annotation that is set until the status and owners are restored. A rerun finishes only these objects. */
export const unfinished = 'holdfast.dev/restoring'

/** Types that controllers create, keep as history, and prune. */
export const historyTypes = ['replicaset.apps', 'controllerrevision.apps', 'job.batch']

/** The apiserver allocates these Service fields, and they are immutable. */
export const addressFields = ['clusterIP', 'clusterIPs', 'healthCheckNodePort']

export const groupOf = (apiVersion: string): string =>
  apiVersion.includes('/') ? (apiVersion.split('/')[0] ?? '') : ''

/** In kubectl notation, such as `deployment.apps`. A custom resource may have the same kind as a built-in one. */
export const typeOf = ({ apiVersion, kind }: Pick<AnyObject, 'apiVersion' | 'kind'>): string =>
  [kind.toLowerCase(), groupOf(apiVersion)].filter(Boolean).join('.')

/** Such as `deployment.apps/shop`. */
export const nameOf = (object: AnyObject): string => `${typeOf(object)}/${object.metadata.name}`

export const nameOfOwner = (owner: OwnerReference): string => `${typeOf(owner)}/${owner.name}`

export const controllerOf = ({ metadata }: AnyObject): OwnerReference | undefined =>
  metadata.ownerReferences?.find(({ controller }) => controller)

export const rootOf = (apiVersion: string): string =>
  `${apiVersion.includes('/') ? '/apis' : '/api'}/${apiVersion}`

export const apiVersionOf = ({ group, version }: Resource): string =>
  [group, version].filter(Boolean).join('/')

export const collectionOf = (
  resource: Resource,
  namespace: string,
  apiVersion = apiVersionOf(resource),
): string =>
  `${rootOf(apiVersion)}${resource.isNamespaced ? `/namespaces/${namespace}` : ''}/${resource.plural}`

/** Uses the object's own API version. */
export const pathOf = ({ resource, object, namespace: own }: Item, namespace: string): string =>
  `${collectionOf(resource, own ?? namespace, object.apiVersion)}/${encodeURIComponent(object.metadata.name)}`

export const isFinishedJob = (object: AnyObject): boolean =>
  typeOf(object) === 'job.batch' &&
  (object.status?.conditions ?? []).some(
    ({ type, status }) => ['Complete', 'Failed'].includes(type) && status === 'True',
  )

export const isDefaultAccount = (object: AnyObject): boolean => nameOf(object) === 'serviceaccount/default'

export const isToken = (object: AnyObject): boolean =>
  typeOf(object) === 'secret' && object.type === 'kubernetes.io/service-account-token'

/** Whether it makes the apiserver call a workload. */
export const callsWorkload = (object: AnyObject): boolean =>
  /^((mutating|validating)webhookconfiguration\.admission|apiservice\.api)registration\.k8s\.io$/.test(
    typeOf(object),
  )

export const isClaim = (object: AnyObject): boolean => typeOf(object) === 'persistentvolumeclaim'

/** Whether it restricts workloads, which must therefore not run without it. */
export const isPolicy = (object: AnyObject): boolean =>
  /^\w*(network|authorization)policy\.|\.(security\.istio\.io|policy\.linkerd\.io|security\.kubearmor\.com)$|^(policy\.kyverno\.io|securitypolicy\.gateway\.envoyproxy\.io)$/.test(
    typeOf(object),
  )

/** Whether the original may still be running. */
export const isCopy = (facts: { isBeside: boolean; isOtherCluster: boolean }): boolean =>
  facts.isBeside || facts.isOtherCluster

export type Volume = Record<string, { readOnly?: boolean; claimName?: string }>

/** The volumes of a pod, or of a workload's pod template. */
export function podVolumes({ spec }: Pick<AnyObject, 'spec'>): Volume[] {
  const template = (spec?.['jobTemplate'] ?? spec?.['template']) as Pick<AnyObject, 'spec'> | undefined
  const volumes = template ? podVolumes(template) : spec?.['volumes']
  return Array.isArray(volumes) ? volumes : []
}

export const mounts = (workload: AnyObject, claim: string): boolean =>
  podVolumes(workload).some((volume) => volume['persistentVolumeClaim']?.claimName === claim)

/** The template from which a StatefulSet would create a PVC of this name. */
export function templateOfClaim(set: AnyObject, claim: string): AnyObject | undefined {
  if (typeOf(set) !== 'statefulset.apps') return undefined
  const templates = (set.spec?.['volumeClaimTemplates'] ?? []) as AnyObject[]
  const stem = /^(.*)-\d+$/.exec(claim)?.[1]
  return templates.find(({ metadata }) => stem === `${metadata.name}-${set.metadata.name}`)
}

/** Objects of these types are short-lived. */
export const transientTypes = [
  'event',
  'event.events.k8s.io',
  'lease.coordination.k8s.io',
  'leasecandidate.coordination.k8s.io',
  'podcertificaterequest.certificates.k8s.io',
]

/** Every apiserver, including the one that serves a snapshot, writes its own CAs and port to these. */
const ofApiservers = [
  'kube-system/configmap/extension-apiserver-authentication',
  'kube-system/configmap/kube-apiserver-legacy-service-account-token-tracking',
  'default/service/kubernetes',
  'default/endpoints/kubernetes',
  'default/endpointslice.discovery.k8s.io/kubernetes',
]

/** Such as CiliumEndpoints, and the PVCs of ephemeral volumes. */
export const isOfPod = ({ metadata }: AnyObject): boolean =>
  metadata.ownerReferences?.some((owner) => typeOf(owner) === 'pod') === true

/**
 * Whether Kubernetes creates it automatically.
 * @param all the objects of its namespace
 */
export function isDerived(object: AnyObject, all: readonly AnyObject[]): boolean {
  const { name, namespace, labels = {} } = object.metadata
  const type = typeOf(object)
  if (ofApiservers.includes(`${namespace}/${nameOf(object)}`)) return true
  if (type === 'pod')
    return !!controllerOf(object) || ['Succeeded', 'Failed'].includes(object.status?.phase ?? '')
  if (type === 'endpoints')
    return all.some((one) => nameOf(one) === `service/${name}` && one.spec?.['selector'])
  if (type === 'endpointslice.discovery.k8s.io')
    return labels['endpointslice.kubernetes.io/managed-by']?.endsWith('controller.k8s.io') === true
  return isOfPod(object) || nameOf(object) === 'configmap/kube-root-ca.crt'
}

export const without = <T>(
  record: Record<string, T> | undefined,
  isDropped: (key: string) => boolean,
): Record<string, T> | undefined => {
  const kept = Object.entries(record ?? {}).filter(([key]) => !isDropped(key))
  return kept.length > 0 ? Object.fromEntries(kept) : undefined
}

/** Annotations that describe a PVC's binding, or refer to another object's UID. */
const boundAnnotation =
  /^(pv\.kubernetes\.io\/(bind-completed|bound-by-controller)|volume\.kubernetes\.io\/selected-node|kubernetes\.io\/service-account\.uid)$/

const isJobUid = (label: string): boolean =>
  ['controller-uid', 'batch.kubernetes.io/controller-uid'].includes(label)

/** Strips what does not survive recreating an object: its UID, owners, status, and anything derived from its UID. */
export function portable(object: AnyObject): AnyObject {
  const { status: _status, metadata, ...rest } = copyOf(object)
  const { name, generateName, labels, annotations, finalizers } = metadata
  const copy: AnyObject = {
    ...rest,
    metadata: {
      name,
      generateName,
      labels,
      finalizers,
      annotations: without(
        annotations,
        (key) => key === restoredFrom || key === unfinished || boundAnnotation.test(key),
      ),
    },
  }
  const { spec = {} } = copy
  if (isToken(object)) {
    copy.data = undefined
    copy.metadata.labels = without(labels, (key) => key.startsWith('kubernetes.io/legacy-token-'))
  }
  if (typeOf(object) === 'pod') spec['ephemeralContainers'] = undefined
  if (typeOf(object) === 'job.batch' && !spec['manualSelector']) {
    const template = spec['template'] as { metadata: { labels?: Record<string, string> } }
    spec['selector'] = undefined
    template.metadata.labels = without(template.metadata.labels, isJobUid)
    copy.metadata.labels = without(labels, isJobUid)
  }
  return copyOf(copy)
}
