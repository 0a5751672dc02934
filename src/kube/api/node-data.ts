import { messageOf } from '../../base/errors.ts'
import { isExpiring } from '../../core/plan/recycle-bin.ts'
import type { NodeData, StorageDaemon, StoredPod, StoredVolume, Unknown } from '../../core/stored-data.ts'
import { type KubeApi, KubeApiError, type KubeObject } from './api.ts'
import { collect } from './collect.ts'
import { type LabelSelector, matches } from './label-selector.ts'
import type { PersistentVolume, Pod, PodSpec } from './objects.ts'

type Reader = Pick<KubeApi, 'each'>
type Expressions = NonNullable<LabelSelector['matchExpressions']>

type NodeSelector = NonNullable<NonNullable<PersistentVolume['spec']>['nodeAffinity']>['required']

interface Daemon extends KubeObject {
  spec?: { nodeID?: string; template?: { spec?: { nodeSelector?: Record<string, string> } } }
}

const hostname = 'kubernetes.io/hostname'

/** Labels by node name. A machine whose Node is gone may still have volumes. */
type Nodes = ReadonlyMap<string, Record<string, string>>

/**
 * The data stored on these nodes, for `dataLoss`. Never throws. This reads user objects, so the agent delegates it to
 * the workloads process.
 */
export async function readNodeData(api: Reader, names: readonly string[]): Promise<NodeData | Unknown> {
  try {
    const nodes = new Map(names.map((name) => [name, { [hostname]: name } as Record<string, string>]))
    await api.each('/api/v1/nodes', ({ metadata: { name = '', labels } = {} }) => {
      if (nodes.has(name)) nodes.set(name, { [hostname]: name, ...labels })
    })
    // An empty node name selects unscheduled pods.
    const queries =
      names.length === 1 ? [...names, ''].map((name) => `?fieldSelector=spec.nodeName%3D${name}`) : ['']
    const [volumes, daemons, ...pods] = await Promise.all([
      collect(api, '/api/v1/persistentvolumes', (volume: PersistentVolume) => volumeOf(volume, nodes)),
      readDaemons(api, nodes),
      ...queries.map((query) => collect(api, `/api/v1/pods${query}`, (pod: Pod) => podOf(pod, nodes))),
    ])
    return { volumes, pods: pods.flat(), daemons }
  } catch (error) {
    return { unknown: messageOf(error).split('\n')[0] ?? '' }
  }
}

const termsOf = (selector: NodeSelector): Expressions[] | undefined =>
  selector?.nodeSelectorTerms?.map(({ matchExpressions = [], matchFields = [] }) => [
    ...matchExpressions,
    ...matchFields,
  ])

const valuesIn = (terms: readonly Expressions[] = []): string[] =>
  terms.flat().flatMap(({ operator, values = [] }) => (operator === 'In' ? values : []))

const nodesWhere = (nodes: Nodes, is: (labels: Record<string, string>) => boolean): string[] =>
  [...nodes].flatMap(([name, labels]) => (is({ ...labels, 'metadata.name': name }) ? [name] : []))

const nodesNamed = (nodes: Nodes, values: readonly string[]): string[] =>
  nodesWhere(nodes, (labels) =>
    values.some((one) => one === labels['metadata.name'] || one === labels[hostname]),
  )

/** Empty if it holds no data. */
export function volumeOf(volume: PersistentVolume, nodes: Nodes): StoredVolume[] {
  const { metadata, spec, status } = volume
  const isGivenUp = status?.phase === 'Released' && spec?.persistentVolumeReclaimPolicy !== 'Retain'
  if (!spec?.claimRef || isGivenUp) return []
  const terms = termsOf(spec.nodeAffinity?.required)
  return [
    {
      claim: `${spec.claimRef.namespace}/${spec.claimRef.name}`,
      source: spec.local ? 'local' : spec.hostPath ? 'hostPath' : 'other',
      annotations: metadata?.annotations ?? {},
      isExpiring: isExpiring(volume),
      names: nodesNamed(nodes, valuesIn(terms)),
      ...(terms && {
        allows: nodesWhere(nodes, (labels) =>
          terms.some((matchExpressions) => matches({ matchExpressions }, { metadata: { labels } })),
        ),
      }),
    },
  ]
}

/** After an eviction, the only sign that a node holds a pod's data is the pending replacement pinned to that node. */
function nodesOf({ nodeName, nodeSelector = {}, affinity }: PodSpec, nodes: Nodes): string[] {
  if (nodeName) return nodes.has(nodeName) ? [nodeName] : []
  const terms = termsOf(affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution)
  return nodesNamed(nodes, [...Object.values(nodeSelector), ...valuesIn(terms)])
}

function podOf(
  { metadata: { name, namespace, ownerReferences = [] } = {}, spec = { containers: [] } }: Pod,
  nodes: Nodes,
): StoredPod[] {
  const { volumes = [], containers, initContainers = [] } = spec
  return nodesOf(spec, nodes).map((node) => ({
    name: `${namespace}/${name}`,
    node,
    owners: ownerReferences.map(({ kind }) => kind),
    claims: volumes.flatMap(({ persistentVolumeClaim: claim }) =>
      claim ? [`${namespace}/${claim.claimName}`] : [],
    ),
    ephemeralClaims: volumes.flatMap((volume) =>
      volume.ephemeral ? [`${namespace}/${name}-${volume.name}`] : [],
    ),
    spec: {
      volumes: volumes.filter(({ hostPath }) => hostPath),
      containers: [...containers, ...initContainers].map(({ volumeMounts }) => ({ volumeMounts })),
    },
  }))
}

/** Rook pins each daemon that uses a node's disks with a node selector. The Deployment outlives an evicted pod. */
const daemonPaths: Record<StorageDaemon['kind'], string> = {
  'ceph-monitor': '/apis/apps/v1/deployments?labelSelector=app%3Drook-ceph-mon',
  'ceph-osd': '/apis/apps/v1/deployments?labelSelector=app%3Drook-ceph-osd',
  'longhorn-replica': '/apis/longhorn.io/v1beta2/replicas',
}

async function readDaemons(api: Reader, nodes: Nodes): Promise<StorageDaemon[]> {
  const found = (Object.keys(daemonPaths) as StorageDaemon['kind'][]).map((kind) =>
    collect(api, daemonPaths[kind], ({ metadata, spec }: Daemon) => {
      const host = spec?.template?.spec?.nodeSelector?.[hostname]
      return [...nodes]
        .filter(([node, labels]) => node === spec?.nodeID || labels[hostname] === host)
        .map(([node]) => ({ kind, name: metadata?.name ?? '', node }))
    }).catch((error: unknown) => {
      if (error instanceof KubeApiError && error.status === 404) return []
      throw error
    }),
  )
  return (await Promise.all(found)).flat()
}
