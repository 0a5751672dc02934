import type { IStatefulSetSpec } from 'kubernetes-models/apps/v1/StatefulSetSpec'
import type { IHorizontalPodAutoscaler } from 'kubernetes-models/autoscaling/v1/HorizontalPodAutoscaler'
import type { IIngress } from 'kubernetes-models/networking.k8s.io/v1/Ingress'
import type { ICSIDriver } from 'kubernetes-models/storage.k8s.io/v1/CSIDriver'
import type { ICSINode } from 'kubernetes-models/storage.k8s.io/v1/CSINode'
import type { IResourceQuota } from 'kubernetes-models/v1/ResourceQuota'
import type { KubeApi } from '../api/api.ts'
import { readCephPools } from '../api/ceph.ts'
import { collect } from '../api/collect.ts'
import {
  condition,
  type Deployment,
  isReady,
  type Namespace,
  type Node,
  type PersistentVolume,
  type Pod,
  type PodDisruptionBudget,
  type Service,
  type Taint,
} from '../api/objects.ts'
import { acceptAnnotation, diskTypes, type Replica, replicaOf } from './replica.ts'
import { parseResources } from './resources.ts'
import { readRoutes } from './routes.ts'

type Source = Pick<KubeApi, 'each' | 'tryGet'>

export type ApplicationFacts = Awaited<ReturnType<typeof readLists>> & {
  nodes: ReturnType<typeof nodeOf>[]
  pods: Replica[]
}
export type Volume = ReturnType<typeof volumeOf>[number]
export type Controller = ReturnType<typeof controllerOf>

/** For a caller that lists Nodes and pods anyway, through this `each`. `read` takes the promise of those lists. */
export function applicationReader(source: Source) {
  const [nodes, pods]: [ApplicationFacts['nodes'], Replica[]] = [[], []]
  const shared = new Map<string, unknown>()
  const unseen = new Set<string>()
  const keepers: Record<string, [string, (object: never) => unknown]> = {
    '/api/v1/nodes': ['Nodes', (node: Node) => nodes.push(nodeOf(node))],
    '/api/v1/pods': [
      'pods',
      (pod: Pod) => /^(Succeeded|Failed)$/.test(pod.status?.phase ?? '') || pods.push(replicaOf(pod, shared)),
    ],
  }
  async function each<Item>(path: string, onObject: (object: Item) => void): Promise<string> {
    const [what, keep] = keepers[path] ?? []
    if (!what || !keep) return source.each(path, onObject)
    return source
      .each<Item>(path, (object) => {
        onObject(object)
        try {
          keep(object as never)
        } catch {
          unseen.add(what)
        }
      })
      .catch((error: unknown) => {
        unseen.add(what)
        throw error
      })
  }
  async function read(listed: Promise<unknown>): Promise<ApplicationFacts> {
    const [lists] = await Promise.all([readLists(source), listed])
    return { ...lists, nodes, pods, unseen: [...unseen, ...lists.unseen].sort() }
  }
  return { each, read }
}

/** Never throws: `unseen` names what could not be read. */
export function readApplications(source: Source): Promise<ApplicationFacts> {
  const { each, read } = applicationReader(source)
  return read(Promise.allSettled(['nodes', 'pods'].map((kind) => each(`/api/v1/${kind}`, () => {}))))
}

async function readLists(source: Source) {
  const unseen: string[] = []
  const list = <T, Kept>(what: string, group: string, keep: (object: T) => Kept[], query = '') =>
    collect(source, `${group}/v1/${what.toLowerCase()}${query}`, keep).catch((): Kept[] => {
      unseen.push(what)
      return []
    })
  const listControllers = (kind: string, query?: string) =>
    list(`${kind}s`, '/apis/apps', (one: Deployment) => [controllerOf(kind, one)], query)
  const [
    quotas,
    csiNodes,
    volumes,
    terminatingClaims,
    driversWithoutAttach,
    services,
    ingresses,
    routes,
    budgets,
    namespaces,
    autoscaler,
    scaled,
    cephPools,
    ...controllers
  ] = await Promise.all([
    list('ResourceQuotas', '/api', (one: IResourceQuota) => [
      { ...identify(one), hard: parseResources(one.status?.hard), used: parseResources(one.status?.used) },
    ]),
    list('CSINodes', '/apis/storage.k8s.io', (one: ICSINode) => [
      {
        node: identify(one).name,
        drivers: (one.spec?.drivers ?? []).map(({ name, allocatable }) => ({
          driver: name,
          count: allocatable?.count ?? Infinity,
        })),
      },
    ]),
    list('PersistentVolumes', '/api', volumeOf),
    list('PersistentVolumeClaims', '/api', ({ metadata }: Pick<Pod, 'metadata'>) =>
      metadata?.deletionTimestamp ? [`${metadata.namespace}/${metadata.name}`] : [],
    ),
    list('CSIDrivers', '/apis/storage.k8s.io', ({ metadata, spec }: ICSIDriver) =>
      spec?.attachRequired === false ? [metadata?.name] : [],
    ),
    list('Services', '/api', serviceOf),
    list('Ingresses', '/apis/networking.k8s.io', ingressOf),
    readRoutes(source),
    list('PodDisruptionBudgets', '/apis/policy', (one: PodDisruptionBudget) => [
      { ...identify(one), ...one.spec, desired: one.status?.desiredHealthy },
    ]),
    list('Namespaces', '/api', (one: Namespace) => [{ ...identify(one), labels: one.metadata?.labels }]),
    // On GKE and AKS, the autoscaler has no visible pod.
    source
      .tryGet('/api/v1/namespaces/kube-system/configmaps/cluster-autoscaler-status')
      .catch(() => undefined),
    // These only change the advice, and earlier ClusterRoles do not allow them.
    collect(source, '/apis/autoscaling/v1/horizontalpodautoscalers', (one: IHorizontalPodAutoscaler) =>
      one.spec
        ? [
            [
              workloadKey(identify(one).namespace, one.spec.scaleTargetRef),
              one.spec.minReplicas ?? 1,
            ] as const,
          ]
        : [],
    ).catch(() => []),
    // Without them, OSDs are judged by a majority of their hosts.
    readCephPools(source).catch(() => []),
    listControllers('Deployment'),
    listControllers('StatefulSet'),
    listControllers('DaemonSet'),
    // Skips the Deployments' revisions.
    listControllers('ReplicaSet', '?labelSelector=%21pod-template-hash'),
  ])
  return {
    quotas: Map.groupBy(quotas, ({ namespace }) => namespace),
    csiNodes,
    cephPools,
    /** By `workloadKey`, for the workloads that an autoscaler scales. */
    minReplicas: new Map(scaled),
    volumes: new Map(volumes.map((one) => [one.claim, one])),
    terminatingClaims: new Set(terminatingClaims),
    driversWithoutAttach,
    services,
    ingresses,
    routes,
    budgets,
    namespaces: new Map(namespaces.map((one) => [one.name, one])),
    hasAutoscalerStatus: !!autoscaler,
    controllers: new Map(controllers.flat().map((one) => [workloadKey(one.namespace, one), one])),
    unseen,
  }
}

export const workloadKey = (namespace: string, { kind, name }: Replica['owner']): string =>
  `${namespace}/${kind}/${name}`

const identify = ({ metadata }: Pick<Pod, 'metadata'>) => ({
  namespace: metadata?.namespace ?? 'default',
  name: metadata?.name ?? '',
  accepts: metadata?.annotations?.[acceptAnnotation],
})

export const hostnameLabel = 'kubernetes.io/hostname'
export const zoneLabel = 'topology.kubernetes.io/zone'
const cordon: Taint = { key: 'node.kubernetes.io/unschedulable', effect: 'NoSchedule' }

function nodeOf(node: Node) {
  const { name } = identify(node)
  const { taints, unschedulable } = node.spec ?? {}
  return {
    name,
    labels: { [hostnameLabel]: name, ...node.metadata?.labels } as Record<string, string>,
    taints: [...(taints ?? []), ...(unschedulable ? [cordon] : [])].filter(
      ({ effect }) => effect !== 'PreferNoSchedule',
    ),
    isReady: isReady(node),
    isUnreachable: condition(node, 'Ready')?.status === 'Unknown',
    reportsResources: !!node.status?.allocatable,
    allocatable: parseResources({ pods: 110, ...node.status?.allocatable }),
  }
}

/** Whether a change to the template leaves some pods as they are. */
function holdsRollout({ spec }: Deployment): boolean {
  const { type, rollingUpdate } = (spec as IStatefulSetSpec | undefined)?.updateStrategy ?? {}
  return !!spec?.paused || type === 'OnDelete' || !!rollingUpdate?.partition
}

const controllerOf = (kind: string, one: Deployment) => ({
  ...identify(one),
  kind,
  owner: kind === 'ReplicaSet' ? one.metadata?.ownerReferences?.[0] : undefined,
  operator: one.metadata?.ownerReferences?.[0]?.kind,
  isReconciled: one.metadata?.labels?.['addonmanager.kubernetes.io/mode'] === 'Reconcile',
  recreates: one.spec?.strategy?.type === 'Recreate',
  holdsRollout: holdsRollout(one),
  isParallel: (one.spec as IStatefulSetSpec | undefined)?.podManagementPolicy === 'Parallel',
  selector: one.spec?.selector,
  replicas: one.spec?.replicas,
  hasReadyPods: !!one.status?.readyReplicas,
  isPinned: !!one.spec?.template?.spec?.nodeName,
  hasGates: !!one.spec?.template?.spec?.schedulingGates?.length,
})

function volumeOf({ metadata, spec, status }: PersistentVolume) {
  if (!spec?.claimRef || ['Released', 'Failed'].includes(status?.phase ?? '')) return []
  const modes: string[] = spec.accessModes ?? []
  return [
    {
      claim: `${spec.claimRef.namespace}/${spec.claimRef.name}`,
      nodeAffinity: spec.nodeAffinity?.required?.nodeSelectorTerms,
      /** Older volumes have labels instead of a node affinity. */
      topology: Object.entries(metadata?.labels ?? {}).filter(([key]) =>
        /^(topology|failure-domain\.beta)\.kubernetes\.io\/(zone|region)$/.test(key),
      ),
      driver: spec.csi?.driver ?? diskTypes.find((type) => type in spec),
      nfsServer: spec.nfs?.server ?? spec.csi?.volumeAttributes?.['server'],
      /** Rook uses its namespace as the ID. */
      cephCluster: spec.csi?.driver.endsWith('.csi.ceph.com')
        ? spec.csi.volumeAttributes?.['clusterID']
        : undefined,
      longhornShare:
        spec.csi?.driver === 'driver.longhorn.io' && modes.includes('ReadWriteMany')
          ? spec.csi.volumeHandle
          : undefined,
      isShared: modes.some((mode) => mode.endsWith('Many')),
      isForOnePod: modes.includes('ReadWriteOncePod'),
      isHostPath: !!spec.hostPath,
    },
  ]
}

const addressesOf = ({ status }: Service | IIngress): string[] =>
  status?.loadBalancer?.ingress?.flatMap(({ ip, hostname }) => ip ?? hostname ?? []) ?? []

function serviceOf(service: Service) {
  const { selector, type = 'ClusterIP', clusterIP, externalIPs } = service.spec ?? {}
  if (!selector || Object.keys(selector).length === 0) return []
  return [
    {
      ...identify(service),
      selector,
      type,
      clusterIP,
      addresses: [...addressesOf(service), ...(externalIPs ?? [])],
    },
  ]
}

function ingressOf(ingress: IIngress) {
  const { defaultBackend, rules, ingressClassName } = ingress.spec ?? {}
  const backends = rules?.flatMap(({ http }) => http?.paths?.map(({ backend }) => backend) ?? []) ?? []
  return [
    {
      ...identify(ingress),
      className: ingressClassName ?? ingress.metadata?.annotations?.['kubernetes.io/ingress.class'],
      services: [defaultBackend, ...backends].flatMap((one) => one?.service?.name ?? []),
      addresses: addressesOf(ingress),
    },
  ]
}
