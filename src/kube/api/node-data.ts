import { messageOf } from '../../base/errors.ts'
import { currentStateOf } from '../../core/ceph/health.ts'
import { isExpiring } from '../../core/plan/recycle-bin.ts'
import { whyItStays } from '../../core/plan/volume-history.ts'
import type {
  NodeData,
  OwnedClaim,
  StorageDaemon,
  StoredPod,
  StoredVolume,
  Unknown,
} from '../../core/stored-data.ts'
import { type KubeApi, KubeApiError, type KubeObject } from './api.ts'
import { isCephCanary, readCephClusters, readCephPools } from './ceph.ts'
import { collect } from './collect.ts'
import { type LabelSelector, matches } from './label-selector.ts'
import type { PersistentVolume, PersistentVolumeClaim, Pod, PodSpec } from './objects.ts'

type Reader = Pick<KubeApi, 'each'>
type Expressions = NonNullable<LabelSelector['matchExpressions']>

type NodeSelector = NonNullable<NonNullable<PersistentVolume['spec']>['nodeAffinity']>['required']

interface Daemon extends KubeObject {
  spec?: { nodeID?: string; template?: { spec?: { nodeSelector?: Record<string, string> } } }
  status?: { readyReplicas?: number }
}

interface Workload extends KubeObject {
  spec?: { replicas?: number; template?: { spec?: PodSpec }; jobTemplate?: Workload }
}

const hostname = 'kubernetes.io/hostname'
/** Network disks select nodes by these, and the next node has them too. */
const sharedLabel = /zone|region|kubernetes\.io\/(os|arch|instance-type)$/

/** Labels by node name. A machine whose Node is gone may still have volumes. */
type Nodes = ReadonlyMap<string, Record<string, string>>

/** How many nodes of the cluster have each `KEY=VALUE`. */
type LabelCounts = ReadonlyMap<string, number>

/** `ephemeralClaims` are deleted with the pod. */
type FoundPod = StoredPod & { ephemeralClaims: readonly string[] }

/**
 * The data stored on these nodes, for `dataLoss`. Never throws. This reads user objects, so the agent delegates it to
 * the workloads process.
 */
export async function readNodeData(api: Reader, names: readonly string[]): Promise<NodeData | Unknown> {
  try {
    const { nodes, counts } = await readNodes(api, names)
    // An empty node name selects unscheduled pods.
    const queries =
      names.length === 1 ? [...names, ''].map((name) => `?fieldSelector=spec.nodeName%3D${name}`) : ['']
    const [found, daemons, ...podLists] = await Promise.all([
      collect(api, '/api/v1/persistentvolumes', (volume: PersistentVolume) =>
        volumeOf(volume, nodes, counts),
      ),
      readDaemons(api, nodes),
      readIdleWorkloads(api, nodes),
      ...queries.map((query) => collect(api, `/api/v1/pods${query}`, (pod: Pod) => podOf(pod, nodes))),
    ])
    const pods = podLists.flat()
    // After the volumes, so that a bound volume's PVC is missing only if it has been deleted.
    const { wanted, owned } = await readClaims(api, pods)
    const volumes = found.filter(({ claim = '', goesWithClaim }) => !goesWithClaim || wanted.has(claim))
    const ceph = daemons.some(({ kind }) => kind.startsWith('ceph-')) && { ceph: await readCeph(api, nodes) }
    return { volumes: await withUnplaced(api, volumes), pods, daemons, claims: owned, ...ceph }
  } catch (error) {
    return { unknown: messageOf(error).split('\n')[0] ?? '' }
  }
}

async function readNodes(
  api: Reader,
  names: readonly string[],
): Promise<{ nodes: Nodes; counts: LabelCounts }> {
  const nodes = new Map(names.map((name) => [name, { [hostname]: name } as Record<string, string>]))
  const counts = new Map<string, number>()
  await api.each('/api/v1/nodes', ({ metadata: { name = '', labels = {} } = {} }) => {
    if (nodes.has(name)) nodes.set(name, { [hostname]: name, ...labels })
    for (const [key, value] of Object.entries(labels))
      counts.set(`${key}=${value}`, (counts.get(`${key}=${value}`) ?? 0) + 1)
  })
  return { nodes, counts }
}

/** `wanted` omits ephemeral volumes, including those whose pod has just been evicted. */
async function readClaims(
  api: Reader,
  pods: readonly FoundPod[],
): Promise<{ wanted: Set<string>; owned: OwnedClaim[] }> {
  const present = new Set(pods.map(({ name }) => name))
  const ephemeral = new Set(pods.flatMap(({ ephemeralClaims }) => ephemeralClaims))
  const wanted = new Set<string>()
  const owned = await collect(
    api,
    '/api/v1/persistentvolumeclaims',
    ({ metadata }: PersistentVolumeClaim) => {
      const { namespace, name, ownerReferences = [] } = metadata ?? {}
      const claim = `${namespace}/${name}`
      const isLeftOver = ownerReferences.some(
        (owner) =>
          owner.kind === 'Pod' &&
          name?.startsWith(`${owner.name}-`) &&
          !present.has(`${namespace}/${owner.name}`),
      )
      if (!isLeftOver && !ephemeral.has(claim)) wanted.add(claim)
      const owners = ownerReferences
        .filter(({ kind }) => kind === 'Node')
        .map(({ apiVersion, kind, name }) => ({ apiVersion, kind, metadata: { name } }))
      return owners.length > 0 ? [{ claim, owners }] : []
    },
  )
  return { wanted, owned }
}

/** Lists all pods, but only if a `hostPath` volume has no node affinity. */
async function withUnplaced(api: Reader, volumes: readonly StoredVolume[]): Promise<readonly StoredVolume[]> {
  const isLoose = ({ source, allows }: StoredVolume): boolean => source !== 'other' && !allows
  if (!volumes.some(isLoose)) return volumes
  const mounted = new Set<string | undefined>(
    await collect(api, '/api/v1/pods', (pod: Pod) => (pod.spec?.nodeName ? claimsOf(pod) : [])),
  )
  return volumes.map((volume) => ({ ...volume, isUnplaced: isLoose(volume) && !mounted.has(volume.claim) }))
}

/** The pods that workloads would start, if they are scaled to zero or between two runs. */
async function readIdleWorkloads(api: Reader, nodes: Nodes): Promise<FoundPod[]> {
  const found = ['apps/v1/deployments', 'apps/v1/statefulsets', 'batch/v1/cronjobs'].map((path) =>
    collect(api, `/apis/${path}`, ({ metadata: { namespace, name } = {}, spec }: Workload) => {
      const template = spec?.replicas === 0 ? spec.template : spec?.jobTemplate?.spec?.template
      return template ? podOf({ metadata: { namespace, name }, spec: template.spec } as Pod, nodes) : []
    }),
  )
  return (await Promise.all(found)).flat()
}

const termsOf = (selector: NodeSelector): Expressions[] | undefined =>
  selector?.nodeSelectorTerms?.map(({ matchExpressions = [], matchFields = [] }) => [
    ...matchExpressions,
    ...matchFields,
  ])

/** A node selector has two operators that a label selector lacks. */
function allows(expression: Expressions[number], labels: Record<string, string>): boolean {
  const difference = Number(labels[expression.key]) - Number(expression.values?.[0])
  if (expression.operator === 'Gt') return difference > 0
  if (expression.operator === 'Lt') return difference < 0
  return matches({ matchExpressions: [expression] }, { metadata: { labels } })
}

const valuesIn = (terms: readonly Expressions[] = []): string[] =>
  terms.flat().flatMap(({ operator, values = [] }) => (operator === 'In' ? values : []))

const nodesWhere = (nodes: Nodes, is: (labels: Record<string, string>) => boolean): string[] =>
  [...nodes].flatMap(([name, labels]) => (is({ ...labels, 'metadata.name': name }) ? [name] : []))

const nodesNamed = (nodes: Nodes, values: readonly string[]): string[] =>
  nodesWhere(nodes, (labels) =>
    values.some((one) => one === labels['metadata.name'] || one === labels[hostname]),
  )

/** Drivers for local disks have their own label for a node, whose value need not be its name. */
const nodesSingledOut = (nodes: Nodes, terms: readonly Expressions[], counts: LabelCounts): string[] =>
  nodesWhere(nodes, (labels) =>
    terms
      .flat()
      .some(
        ({ key, operator, values = [] }) =>
          operator === 'In' &&
          !sharedLabel.test(key) &&
          values.includes(labels[key] ?? '') &&
          counts.get(`${key}=${labels[key]}`) === 1,
      ),
  )

/** Empty if it holds no data. A retained volume may have data even without a claim reference. */
export function volumeOf(
  volume: PersistentVolume,
  nodes: Nodes,
  counts: LabelCounts = new Map(),
): (StoredVolume & { goesWithClaim: boolean })[] {
  const { metadata, spec, status } = volume
  const isRetained = spec?.persistentVolumeReclaimPolicy === 'Retain'
  if (!spec || (!isRetained && (!spec.claimRef || status?.phase === 'Released'))) return []
  const terms = termsOf(spec.nodeAffinity?.required)
  return [
    {
      name: metadata?.name ?? '',
      claim: spec.claimRef && `${spec.claimRef.namespace}/${spec.claimRef.name}`,
      source: spec.local ? 'local' : spec.hostPath ? 'hostPath' : 'other',
      annotations: metadata?.annotations ?? {},
      isExpiring: isExpiring(volume) && !whyItStays(volume, Date.parse),
      goesWithClaim: !isRetained && status?.phase === 'Bound',
      names: [...nodesNamed(nodes, valuesIn(terms)), ...nodesSingledOut(nodes, terms ?? [], counts)],
      ...(terms && {
        allows: nodesWhere(nodes, (labels) => terms.some((term) => term.every((one) => allows(one, labels)))),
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

const claimsOf = ({ metadata, spec }: Pod): string[] =>
  (spec?.volumes ?? []).flatMap(({ persistentVolumeClaim: claim }) =>
    claim ? [`${metadata?.namespace}/${claim.claimName}`] : [],
  )

/** Their directories under `dataDirHostPath` hold logs and sockets, or belong to what `readDaemons` finds. */
const isOfRook = ({ metadata }: Pod): boolean =>
  /^rook-ceph-(mon|osd|osd-prepare|mgr|mds|rgw|crashcollector|exporter)$/.test(
    metadata?.labels?.['app'] ?? '',
  )

function podOf(pod: Pod, nodes: Nodes): FoundPod[] {
  const { metadata: { name, namespace, ownerReferences = [] } = {}, spec = { containers: [] } } = pod
  const { volumes = [], containers, initContainers = [] } = spec
  return nodesOf(spec, nodes).map((node) => ({
    name: `${namespace}/${name}`,
    node,
    owners: ownerReferences.map(({ kind }) => kind),
    claims: claimsOf(pod),
    ephemeralClaims: volumes.flatMap((volume) =>
      volume.ephemeral ? [`${namespace}/${name}-${volume.name}`] : [],
    ),
    spec: {
      volumes: volumes.filter(({ hostPath }) => hostPath && !isOfRook(pod)),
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

/** Rook can be told to use another label than the hostname. */
function pinnedTo({ spec }: Daemon, nodes: Nodes): string[] {
  const selector = Object.entries(spec?.template?.spec?.nodeSelector ?? {})
  return nodesWhere(
    nodes,
    (labels) =>
      labels['metadata.name'] === spec?.nodeID ||
      (selector.length > 0 && selector.every(([key, value]) => labels[key] === value)),
  )
}

/** A daemon on any other node gets its selector as the node's name, and a portable one its own name. */
const readCephDaemons = (api: Reader, kind: 'ceph-monitor' | 'ceph-osd', nodes: Nodes) =>
  collect(api, daemonPaths[kind], (daemon: Daemon) => {
    const { namespace = '', name = '', labels = {} } = daemon.metadata ?? {}
    const [selected = name] = Object.values(daemon.spec?.template?.spec?.nodeSelector ?? {})
    const isReady = !!daemon.status?.readyReplicas
    return [{ namespace, name, labels, isReady, node: pinnedTo(daemon, nodes)[0] ?? selected }]
  })

async function readCeph(api: Reader, nodes: Nodes): Promise<NonNullable<NodeData['ceph']>> {
  const [clusters, pools, osds, monitors] = await Promise.all([
    readCephClusters(api),
    readCephPools(api),
    readCephDaemons(api, 'ceph-osd', nodes),
    readCephDaemons(api, 'ceph-monitor', nodes),
  ])
  // An OSD's Deployment outlives its machine, also once Ceph has rebuilt its copies.
  const isSound = (namespace: string): boolean =>
    clusters.some(
      (one) => one.id.startsWith(`${namespace}/`) && currentStateOf(one, Date.now()).is === 'sound',
    )
  const hasData = (namespace: string): boolean => osds.some((osd) => osd.namespace === namespace)
  return {
    pools,
    osds: osds.map((osd) => ({ ...osd, isMissing: !osd.isReady && !isSound(osd.namespace) })),
    monitors: monitors.filter((one) => hasData(one.namespace) && !isCephCanary(one)),
  }
}

async function readDaemons(api: Reader, nodes: Nodes): Promise<StorageDaemon[]> {
  const found = (Object.keys(daemonPaths) as StorageDaemon['kind'][]).map((kind) =>
    collect(api, daemonPaths[kind], (daemon: Daemon) =>
      pinnedTo(daemon, nodes).map((node) => ({ kind, name: daemon.metadata?.name ?? '', node })),
    ).catch((error: unknown) => {
      if (error instanceof KubeApiError && error.status === 404) return []
      throw error
    }),
  )
  return (await Promise.all(found)).flat()
}
