import { isReady, type Pod, type PodSpec } from '../api/objects.ts'
import { requestsOf } from './resources.ts'

export const acceptAnnotation = 'holdfast.dev/accept-outage'
export type Labels = Record<string, string>

/** What is kept of a pod. Pods with equal labels, rules or owners share those objects. */
export interface Replica {
  name: string
  namespace: string
  /** Empty until it is scheduled. */
  node: string
  labels: Labels
  /** A bare pod owns itself, and a static pod is owned by a `Node`. */
  owner: { kind: string; name: string }
  isReady: boolean
  isTerminating: boolean
  accepts: string | undefined
  claims: string[]
  rules: Rules
}

export type Rules = ReturnType<typeof rulesOf>

const required = 'requiredDuringSchedulingIgnoredDuringExecution'
/** Volume types that are attached to a node, apart from CSI. */
export const diskTypes = [
  'awsElasticBlockStore',
  'azureDisk',
  'cinder',
  'fc',
  'gcePersistentDisk',
  'iscsi',
  'portworxVolume',
  'rbd',
  'vsphereVolume',
]
/** GKE's profile only changes the scoring. */
const knownSchedulers = ['default-scheduler', 'gke.io/optimize-utilization-scheduler']

function unmodelledIn(spec: Partial<PodSpec>): string | undefined {
  const { schedulerName, volumes, tolerations } = spec
  if (schedulerName && !knownSchedulers.includes(schedulerName)) return `the scheduler ${schedulerName}`
  if (spec.resourceClaims?.length) return 'dynamic resource allocation'
  if ('schedulingGroup' in spec || 'workloadRef' in spec) return 'gang scheduling'
  if (volumes?.some((one) => one.ephemeral || diskTypes.some((type) => type in one))) return 'an inline disk'
  return tolerations?.some(({ operator = '' }) => /^[GL]t$/.test(operator))
    ? 'a numeric toleration'
    : undefined
}

const databaseImage = /(^|\/)(etcd|mariadb|mongo(db)?|mysql|postgres(ql)?|rabbitmq|redis|valkey)([:@]|$)/
const quorumImage =
  /(^|\/)([\w-]*(etcd|zookeeper|galera|mongo(db)?|rabbitmq)|percona-xtradb-cluster|mongodb-(\w+-server|sharded))([:@]|$)/
const galeraPort = 4567

/** These pods of Rook keep their state in Ceph or in the API. Their volumes hold only logs, sockets and generated files. */
const isStatelessInCeph = ({ app = '' }: Labels): boolean => /^rook-ceph-(operator|mgr|mds|rgw)$/.test(app)

function rulesOf(spec: Partial<PodSpec>, isPinned: boolean, isStateless: boolean) {
  const sidecars = spec.initContainers?.filter(({ restartPolicy }) => restartPolicy === 'Always') ?? []
  const containers = [...(spec.containers ?? []), ...sidecars]
  const mounts = containers.flatMap(({ volumeMounts }) => volumeMounts ?? [])
  const isReadOnly = (volume: string) => {
    const own = mounts.filter(({ name }) => name === volume)
    return own.length > 0 && own.every(({ readOnly }) => readOnly)
  }
  const writes = (...types: string[]) =>
    !isStateless && !!spec.volumes?.some((one) => types.some((type) => type in one) && !isReadOnly(one.name))
  return {
    requests: requestsOf(spec),
    limits: requestsOf(spec, 'limits'),
    isPinned,
    nodeSelector: spec.nodeSelector ?? {},
    nodeAffinity: spec.affinity?.nodeAffinity?.[required]?.nodeSelectorTerms,
    affinity: spec.affinity?.podAffinity?.[required] ?? [],
    antiAffinity: spec.affinity?.podAntiAffinity?.[required] ?? [],
    spread: spec.topologySpreadConstraints?.filter((one) => one.whenUnsatisfiable !== 'ScheduleAnyway') ?? [],
    tolerations: spec.tolerations ?? [],
    ports: containers
      .flatMap(({ ports }) => ports ?? [])
      .flatMap(({ hostPort, containerPort, protocol = 'TCP', hostIP }) => {
        const port = hostPort || (spec.hostNetwork && containerPort)
        return port
          ? [{ port: `${port}/${protocol}`, address: hostIP === '0.0.0.0' ? undefined : hostIP }]
          : []
      }),
    priority: spec.priority ?? 0,
    preempts: spec.preemptionPolicy !== 'Never',
    /** With a grace period, an evicted pod stays Terminating until its kubelet responds. */
    hasGracePeriod: spec.terminationGracePeriodSeconds !== 0,
    hasHostPath: writes('hostPath'),
    hasEmptyDir: writes('emptyDir'),
    hasReadinessProbe: containers.some(({ readinessProbe }) => readinessProbe),
    hasScratchVolume: writes('emptyDir', 'ephemeral'),
    hasData:
      writes('persistentVolumeClaim', 'nfs', 'cephfs', 'azureFile', ...diskTypes) ||
      containers.some(({ image = '' }) => databaseImage.test(image)),
    /** Several replicas of it need a majority. */
    hasQuorum: containers.some(
      ({ image = '', ports }) =>
        quorumImage.test(image) ||
        (/maria|mysql/.test(image) && ports?.some((one) => one.containerPort === galeraPort)),
    ),
    nfsServers: spec.volumes?.flatMap(({ nfs }) => nfs?.server ?? []) ?? [],
    ingressClass: containers
      .flatMap(({ args }) => args ?? [])
      .find((word) => /^--?ingress-class=/.test(word))
      ?.split('=')[1],
    unmodelled: unmodelledIn(spec),
  }
}

export function ownerOf({ metadata }: Pod): Replica['owner'] {
  const { name = '', labels, annotations, ownerReferences } = metadata ?? {}
  if (annotations?.['kubernetes.io/config.mirror']) return { kind: 'Node', name }
  const owner = ownerReferences?.find(({ controller }) => controller) ??
    ownerReferences?.[0] ?? { kind: 'Pod', name }
  const suffix = `-${labels?.['pod-template-hash']}`
  return owner.kind === 'ReplicaSet' && owner.name.endsWith(suffix)
    ? { kind: 'Deployment', name: owner.name.slice(0, -suffix.length) }
    : { kind: owner.kind, name: owner.name }
}

export const claimsOf = ({ spec }: Pod): string[] =>
  spec?.volumes?.flatMap((volume) => volume.persistentVolumeClaim?.claimName ?? []) ?? []

/** Returns the entry, and computes it the first time. */
export function cached<Key, Value>(cache: Map<Key, Value>, key: Key, compute: () => Value): Value {
  if (!cache.has(key)) cache.set(key, compute())
  return cache.get(key) as Value
}

/** @param shared the objects of earlier pods, by their JSON */
export function replicaOf(pod: Pod, shared: Map<string, unknown>): Replica {
  const share = <T>(value: T) => cached(shared, JSON.stringify(value), () => value) as T
  const { metadata, spec } = pod
  // A binding has no field manager, so a managed `nodeName` comes from the pod template.
  const isPinned = !!metadata?.managedFields?.some(
    ({ manager, fieldsV1 }) =>
      manager === 'kube-controller-manager' &&
      (fieldsV1 as Record<string, Labels> | undefined)?.['f:spec']?.['f:nodeName'],
  )
  return {
    name: metadata?.name ?? '',
    namespace: metadata?.namespace ?? 'default',
    node: spec?.nodeName ?? '',
    labels: share(metadata?.labels ?? {}),
    owner: share(ownerOf(pod)),
    isReady: isReady(pod) && !metadata?.deletionTimestamp,
    isTerminating: !!metadata?.deletionTimestamp,
    accepts: metadata?.annotations?.[acceptAnnotation],
    claims: share(claimsOf(pod)),
    rules: share(rulesOf(spec ?? {}, isPinned, isStatelessInCeph(metadata?.labels ?? {}))),
  }
}
