import { planClaim, volumeNameOf } from './claims.ts'
import {
  type AnyObject,
  addressFields,
  type Item,
  isCopy,
  isFinishedJob,
  isToken,
  nameOf,
  restoredFrom,
  typeOf,
  unfinished,
  without,
} from './objects.ts'
import { operatorWarning, planSkip } from './skips.ts'
import type { RestoreFacts, Step } from './step.ts'

/** The step for an object that is missing from the cluster. Pure. @param wanted the object as `portable` returns it */
export function planCreation(item: Item, wanted: AnyObject, facts: RestoreFacts): Step {
  const { object: past, resource } = item
  const skip = planSkip(item, facts)
  if (skip) return { action: 'skip', item, object: wanted, fields: [], ...skip }
  const { changes, dropped, ...rest }: Changes = resource.isCustom
    ? { warning: operatorWarning(item, facts) }
    : changesOf(past, facts)
  const hasStatus = resource.isCustom && past.status !== undefined
  const needsMore =
    hasStatus || isFinishedJob(past) || limitsClaims(past) || (past.metadata.ownerReferences ?? []).length > 0
  const annotations = {
    ...without(wanted.metadata.annotations, (key) => dropped?.test(key) === true),
    [restoredFrom]: past.metadata.uid ?? '',
    ...(needsMore && { [unfinished]: 'true' }),
  }
  const object = {
    ...wanted,
    metadata: { ...wanted.metadata, annotations },
    ...(changes && { spec: { ...wanted.spec, ...changes } }),
    // Without a status subresource, the status is an ordinary field.
    ...(hasStatus && { status: past.status }),
  }
  return { action: 'create', item, object, fields: [], ...rest }
}

const limitsOf = ({ spec }: AnyObject) => (spec?.['limits'] ?? []) as { type: string }[]

/**
 * A LimitRange rejects every update of a PVC outside its limits, even the one that binds it. Those limits are therefore
 * restored last. The others cannot wait, because they give pods their defaults.
 */
export const limitsClaims = (object: AnyObject): boolean =>
  typeOf(object) === 'limitrange' && limitsOf(object).some(({ type }) => type === 'PersistentVolumeClaim')

interface Changes extends Pick<Step, 'warning' | 'obstacle' | 'volume'> {
  /** To the spec. */
  changes?: object
  /** Matches the annotations to leave out. */
  dropped?: RegExp
}

/** Annotations that tell an operator that a volume has been filled, or what to fill it with. */
const contentAnnotation = /^(cnpg\.io\/pvcStatus$|cdi\.kubevirt\.io\/storage\.)/

/** Annotations that request an address or a DNS name, or that add a Service to a load balancer or mesh. */
const trafficAnnotation =
  /dns|hostname|load-?balancer|metallb|purelb|kube-vip|ipam|cilium|tailscale|consul|ambassador|cloud\.google\.com\/neg/i

const unset = (fields: readonly string[]): object =>
  Object.fromEntries(fields.map((field) => [field, undefined]))

function changesOf(past: AnyObject, facts: RestoreFacts): Changes {
  const { spec = {} } = past
  const suspended = { suspend: true }
  if (isToken(past)) return { warning: 'it gets a new token, and the old one no longer works' }
  switch (typeOf(past)) {
    case 'job.batch':
      if (isFinishedJob(past) || spec['suspend']) return { changes: suspended }
      return {
        changes: suspended,
        warning: 'it may have finished since the snapshot, so it is suspended until you resume it',
      }
    case 'cronjob.batch':
      return isCopy(facts) && !spec['suspend'] ? { changes: suspended, warning: 'the copy is suspended' } : {}
    case 'pod': {
      // Admission derives these from the PriorityClass, and rejects a pod that has other values.
      const changes = unset(['priority', 'preemptionPolicy'])
      // Its previous node may be gone or cordoned, so reschedule the pod, unless it has hostPath data there.
      return (spec['volumes'] as object[] | undefined)?.some((volume) => 'hostPath' in volume)
        ? { changes }
        : { changes: { ...changes, nodeName: undefined } }
    }
    case 'limitrange':
      return { changes: { limits: limitsOf(past).filter(({ type }) => type !== 'PersistentVolumeClaim') } }
    case 'service':
      return staysInternal(past, facts) ? internal(past, facts) : { warning: previousAddressWarning(past) }
    case 'persistentvolumeclaim': {
      const { volumeName, ...rest } = planClaim(past, facts)
      return volumeName === undefined && (facts.allowsEmpty || volumeNameOf(past))
        ? {
            changes: unset(['volumeName', 'dataSource', 'dataSourceRef']),
            dropped: contentAnnotation,
            ...rest,
          }
        : { changes: { volumeName }, ...rest }
    }
    default:
      return {}
  }
}

/** A copy of a Service must not get the original's traffic. In another cluster, the user may want just that. */
export const staysInternal = (service: AnyObject, facts: RestoreFacts): boolean =>
  facts.isBeside || (facts.isOtherCluster && !facts.named.includes(nameOf(service)))

const externalFields =
  'externalIPs externalTrafficPolicy healthCheckNodePort allocateLoadBalancerNodePorts loadBalancerIP loadBalancerClass loadBalancerSourceRanges'.split(
    ' ',
  )

function internal({ spec = {}, metadata }: AnyObject, { isBeside }: RestoreFacts): Changes {
  const fields = [...(isBeside && spec['clusterIP'] !== 'None' ? addressFields : []), ...externalFields]
  const ports = (spec['ports'] as object[] | undefined)?.map((port) => ({ ...port, nodePort: undefined }))
  const hasNodePorts = ['NodePort', 'LoadBalancer'].includes(String(spec['type']))
  const isExposed =
    hasNodePorts ||
    spec['externalIPs'] ||
    Object.keys(metadata.annotations ?? {}).some((key) => trafficAnnotation.test(key))
  const remedy = isBeside ? '' : '. Specify it with --object and --overwrite to expose it'
  return {
    changes: { ...unset(fields), ports, ...(hasNodePorts && { type: 'ClusterIP' }) },
    dropped: trafficAnnotation,
    warning: isExposed ? `the copy is only reachable inside the cluster${remedy}` : undefined,
  }
}

function previousAddressWarning({ status }: AnyObject): string | undefined {
  const { ingress = [] } = (status?.['loadBalancer'] ?? {}) as {
    ingress?: { ip?: string; hostname?: string }[]
  }
  const names = ingress.map(({ ip, hostname }) => ip ?? hostname)
  return names.length > 0
    ? `its external address was ${names.join(', ')}; check that it gets the same one`
    : undefined
}
