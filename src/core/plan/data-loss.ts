import { andList, truncated } from '../../spec/nearest.ts'
import type { InstanceGroupSpec } from '../../spec/types.ts'
import { valueAt } from '../../spec/value-at.ts'
import { losesDataWith, quorumsLostWith } from '../ceph/pools.ts'
import type { NamedObject, NodeData, OwnedClaim, StoredVolume, Unknown } from '../stored-data.ts'

/** A machine is terminated. `readNodeData` gives `data`. */
interface MachineTermination {
  machine: {
    id: string
    hasRawDisks?: boolean
    userData?: { settings?: { rawDisks?: readonly unknown[] } } | undefined
  }
  group: Pick<InstanceGroupSpec['spec'], 'rawDisks' | 'repair'> | undefined
  data: NodeData | Unknown
  /** The machines that the same plan terminates without a replacement. */
  leaving?: readonly string[]
  /** From `readOwnedClaims`. Agents omit it, because an owner's API may depend on the machine that they repair. */
  claims?: readonly OwnedClaim[] | Unknown
}

/** The pods of these nodes are evicted, but the nodes stay. */
interface Drain {
  drained: readonly string[]
  claims: readonly OwnedClaim[] | Unknown
}

/** Objects are deleted from a cluster, except those that are also in `remaining`. `readDependentClaims` gives `claims`. */
interface ObjectDeletion {
  objects: readonly NamedObject[]
  remaining?: readonly NamedObject[]
  claims: readonly OwnedClaim[] | Unknown
}

/** The singular and plural wording for each kind of loss. */
const words = {
  'raw-disks': ['its raw disks'],
  protected: ['whatever `repair.replace: false` protects'],
  'local-volume': ['the local volume of PVC', 'the local volumes of PVCs'],
  'recycled-volume': [
    "the recycle bin's volume of the deleted PVC",
    "the recycle bin's volumes of the deleted PVCs",
  ],
  'unplaced-volume': [
    'whatever it stores for the unmounted hostPath volume',
    'whatever it stores for the unmounted hostPath volumes',
  ],
  'host-path': ['the hostPath directory', 'the hostPath directories'],
  'daemon-path': ['the per-node directory', 'the per-node directories'],
  'ceph-monitor': ['the Ceph monitor', 'the Ceph monitors'],
  'ceph-osd': ['the Ceph OSD', 'the Ceph OSDs'],
  'ceph-quorum': ['the quorum of the Ceph cluster in', 'the quorum of the Ceph clusters in'],
  'ceph-pool': ['data that no other node can rebuild in'],
  'longhorn-replica': ['the Longhorn replica', 'the Longhorn replicas'],
  ceph: ['the Ceph data in'],
  claim: ['the PVC', 'the PVCs'],
  'claims-of': ['the PVCs of'],
  custom: ['whatever an operator stores for'],
  volume: ['the volume', 'the volumes'],
  snapshot: ['the volume snapshot', 'the volume snapshots'],
  hook: ['whatever is deleted by the hook', 'whatever is deleted by the hooks'],
  namespace: ['everything in the namespace', 'everything in the namespaces'],
  crd: ['every object of the CRD', 'every object of the CRDs'],
  unknown: ['any data that could not be checked:'],
} as const

export interface Loss {
  kind: keyof typeof words
  /** For `unknown`, the reason. */
  name?: string
}

/** What would be lost. An empty list is definite: anything that could not be read is reported as `unknown`. */
export function dataLoss(change: MachineTermination | Drain | ObjectDeletion): Loss[] {
  if ('drained' in change) return byDraining(change)
  return 'machine' in change ? withMachine(change) : withObjects(change)
}

/**
 * Plans name every loss. Data that its owner has already deleted does not keep a broken machine in place, and neither
 * does a volume or a DaemonSet that would keep every machine in place.
 */
export const preventsRepair = ({ kind }: Loss): boolean =>
  !['recycled-volume', 'unplaced-volume', 'daemon-path'].includes(kind)

const maxNames = 5

/** Continues "… deletes" or "… loses": `its raw disks; the PVCs shop/a and shop/b`. */
export const describeLoss = (losses: readonly Loss[]): string =>
  [...Map.groupBy(losses, ({ kind }) => kind)]
    .map(([kind, some]) => {
      const names = [...new Set(some.flatMap(({ name }) => name ?? []))]
      const [one, several = one] = words[kind]
      return `${names.length > 1 ? several : one} ${andList(truncated(names, maxNames))}`.trim()
    })
    .join('; ')

const lossesOf = (kind: Loss['kind'], names: readonly string[]): Loss[] =>
  names.map((name) => ({ kind, name }))

function withMachine({ machine, group, data, leaving = [], claims = [] }: MachineTermination): Loss[] {
  // A machine keeps the disks that it was created with.
  const disks = (machine.userData?.settings ?? group)?.rawDisks ?? []
  const goes = (owner: NamedObject): boolean =>
    isPodOn(owner, [machine.id]) || (typeOf(owner) === '/Node' && owner.metadata?.name === machine.id)
  return [
    ...(machine.hasRawDisks || disks.length > 0 ? [{ kind: 'raw-disks' } as const] : []),
    ...(group?.repair?.replace === false ? [{ kind: 'protected' } as const] : []),
    ...('unknown' in data
      ? lossesOf('unknown', [data.unknown])
      : [
          ...onNode(machine.id, data, leaving),
          ...ownedBy(data.claims ?? [], goes),
          ...ownedBy(claims, goes),
        ]),
  ]
}

/** The garbage collector deletes a PVC with its owners, wherever its volume is. */
function ownedBy(claims: readonly OwnedClaim[] | Unknown, goes: (owner: NamedObject) => boolean): Loss[] {
  if ('unknown' in claims) return lossesOf('unknown', [claims.unknown])
  return claims.filter(({ owners }) => owners.some(goes)).map(({ claim }) => ({ kind: 'claim', name: claim }))
}

const isPodOn = (object: NamedObject, nodes: readonly string[]): boolean =>
  typeOf(object) === '/Pod' && nodes.includes(String(valueAt(object, ['spec', 'nodeName'])))

/** A drain leaves DaemonSet and static pods alone. */
const byDraining = ({ drained, claims }: Drain): Loss[] =>
  ownedBy(
    claims,
    (owner) =>
      isPodOn(owner, drained) &&
      !listAt(owner, 'metadata', 'ownerReferences').some((one) =>
        ['DaemonSet', 'Node'].includes(String(valueAt(one, ['kind']))),
      ),
  )

function onNode(
  node: string,
  { volumes, daemons, pods, ceph }: NodeData,
  leaving: readonly string[],
): Loss[] {
  const own = pods.filter((pod) => pod.node === node)
  const mounted = own.flatMap(({ claims }) => claims)
  const claims = volumes.flatMap((volume): Loss[] => {
    const { name, claim, isExpiring, isUnplaced } = volume
    if (!isOn(volume, node, mounted)) return isUnplaced ? lossesOf('unplaced-volume', [claim ?? name]) : []
    if (claim === undefined) return lossesOf('volume', [name])
    return lossesOf(isExpiring ? 'recycled-volume' : 'local-volume', [claim])
  })
  const folders = own.flatMap(({ name, owners, spec }) => {
    const paths = dataFolders(spec).map((path) => `${path} of ${name}`)
    if (!owners.includes('DaemonSet') && !owners.includes('Node')) return lossesOf('host-path', paths)
    return isNodeAgent(name.split('/')[0], spec) ? [] : lossesOf('daemon-path', paths)
  })
  const pools = ceph?.pools.filter((pool) => losesDataWith(pool, ceph.osds, node, leaving)) ?? []
  return [
    ...claims,
    ...daemons.filter((one) => one.node === node).map(({ kind, name }) => ({ kind, name })),
    ...lossesOf('ceph-quorum', quorumsLostWith(ceph?.monitors ?? [], node)),
    ...lossesOf('ceph-pool', [...new Set(pools.map(({ owner }) => owner))]),
    ...folders,
  ]
}

function isOn(
  { claim = '', source, annotations, allows, names }: StoredVolume,
  node: string,
  mounted: readonly string[],
): boolean {
  // Local-disk CSI drivers also pin volumes by node name, as does the storage add-on unless its directory is shared.
  if (names.includes(node)) return true
  if (source === 'other' || annotations['pv.kubernetes.io/provisioned-by'] === 'holdfast.dev/shared-folder')
    return false
  return allows ? allows.includes(node) : mounted.includes(claim)
}

/** Pods mount these to access the host, not to store data. `daemons` covers Ceph's and Longhorn's. */
const systemPath =
  /^\/(dev|proc|sys|run|etc|lib|lib64|boot|tmp|opt\/cni|usr\/(local\/)?(s?bin|lib(64|exec)?|src|include|share\/(zoneinfo|ca-certificates))|var\/(run|log|tmp|lib\/(kubelet|containerd|docker(?!\/volumes\/.)|calico|rook|longhorn)))(\/|$)|^\/(usr\/?)?$/

/** Network plugins, storage drivers, and agents for logs, metrics and security mount these. Applications do not. */
const nodeAgentPath =
  /^\/(proc|sys|(usr\/)?lib\/modules|(etc|opt)\/cni|(var\/)?run\/containerd|var\/(log\/(pods|containers)|lib\/(kubelet|containerd)))(\/|$)|^\/(var\/log\/?)?$/

const listAt = (value: unknown, ...path: string[]): unknown[] => [valueAt(value, path) ?? []].flat()

/** Whether a DaemonSet's or static pod serves its node. What it stores is of no use without that node. */
export const isNodeAgent = (namespace: string | undefined, podSpec: unknown): boolean =>
  namespace === 'kube-system' ||
  listAt(podSpec, 'volumes').some((volume) =>
    nodeAgentPath.test(String(valueAt(volume, ['hostPath', 'path']))),
  )

/** The `hostPath` directories to which a pod may write data. */
export function dataFolders(podSpec: unknown): string[] {
  const written = [...listAt(podSpec, 'containers'), ...listAt(podSpec, 'initContainers')]
    .flatMap((container) => listAt(container, 'volumeMounts'))
    .filter((mount) => valueAt(mount, ['readOnly']) !== true)
    .map((mount) => valueAt(mount, ['name']))
  return listAt(podSpec, 'volumes').flatMap((volume) => {
    const path = valueAt(volume, ['hostPath', 'path'])
    const isSpecial = /Socket|Device/.test(String(valueAt(volume, ['hostPath', 'type'])))
    const isData = typeof path === 'string' && !isSpecial && !systemPath.test(path)
    return isData && written.includes(valueAt(volume, ['name'])) ? [path] : []
  })
}

const groupOf = ({ apiVersion = '' }: NamedObject): string => apiVersion.split('/').at(-2) ?? ''
/** A CRD's group always has a dot. Of Kubernetes' own groups that do, none has workloads. */
export const isCustom = (object: NamedObject): boolean => groupOf(object).includes('.')
const typeOf = (object: NamedObject): string => `${groupOf(object)}/${object.kind}`
const nameOf = ({ metadata }: NamedObject): string =>
  [metadata?.namespace, metadata?.name].filter(Boolean).join('/')
export const titleOf = (object: NamedObject): string => `${object.kind} ${nameOf(object)}`

/** A missing namespace matches any, because a cluster-scoped owner has none even if its manifest sets one. */
export const isSameObject = (one: NamedObject, other: NamedObject): boolean =>
  typeOf(one) === typeOf(other) &&
  one.metadata?.name === other.metadata?.name &&
  (one.metadata?.namespace ?? other.metadata?.namespace) ===
    (other.metadata?.namespace ?? one.metadata?.namespace)

const clusterHolders = new Map<string, Loss['kind']>([
  ['/PersistentVolume', 'volume'],
  ['/Namespace', 'namespace'],
  ['snapshot.storage.k8s.io/VolumeSnapshot', 'snapshot'],
  ['snapshot.storage.k8s.io/VolumeSnapshotContent', 'snapshot'],
  ['apiextensions.k8s.io/CustomResourceDefinition', 'crd'],
])
const cephHolders = /^ceph\.rook\.io\/Ceph(Cluster|BlockPool|Filesystem|ObjectStore)$/

function withObjects({ objects, remaining = [], claims }: ObjectDeletion): Loss[] {
  const deleted = objects.filter((object) => !remaining.some((other) => isSameObject(object, other)))
  const direct = objects.flatMap((object) => {
    const replacement = remaining.find((other) => isSameObject(object, other))
    return replacement ? byChanging(object, replacement, claims) : byDeleting(object)
  })
  if (deleted.length === 0) return direct
  return [...direct, ...ownedBy(claims, (owner) => deleted.some((object) => isSameObject(owner, object)))]
}

const deletesClaims = (object: NamedObject, when: 'whenDeleted' | 'whenScaled'): boolean =>
  listAt(object, 'spec', 'volumeClaimTemplates').length > 0 &&
  valueAt(object, ['spec', 'persistentVolumeClaimRetentionPolicy', when]) === 'Delete'

/** What deleting an object deletes, according to its manifest alone. */
export function byDeleting(object: NamedObject): Loss[] {
  const kind = clusterHolders.get(typeOf(object))
  if (kind) return lossesOf(kind, [object.metadata?.name ?? ''])
  if (typeOf(object) === '/PersistentVolumeClaim') return lossesOf('claim', [nameOf(object)])
  if (cephHolders.test(typeOf(object))) return lossesOf('ceph', [titleOf(object)])
  return deletesClaims(object, 'whenDeleted') ? lossesOf('claims-of', [titleOf(object)]) : []
}

function byChanging(before: NamedObject, after: NamedObject, claims: ObjectDeletion['claims']): Loss[] {
  const removed = lossesOf('claims-of', [`the removed replicas of ${titleOf(after)}`])
  const isBefore = (owner: NamedObject): boolean => isSameObject(owner, before)
  const [had, gets] = [valueAt(before, ['spec']), valueAt(after, ['spec'])]
  // Kubernetes deletes a released volume as soon as its policy allows it.
  const reclaims = (spec: unknown): boolean => valueAt(spec, ['persistentVolumeReclaimPolicy']) === 'Delete'
  if (typeOf(after) === '/PersistentVolume') return reclaims(gets) && !reclaims(had) ? byDeleting(before) : []
  const dropped = dropsClaims(before, after) ? removed : []
  if (isCustom(after)) {
    if (dropped.length > 0 || !shrinks(had, gets)) return dropped
    if ('unknown' in claims) return lossesOf('unknown', [claims.unknown])
    // An operator may delete the PVCs of the replicas that it removes, or have its StatefulSet do that.
    return claims.some(({ owners, scaledBy = [] }) => [...owners, ...scaledBy].some(isBefore)) ? removed : []
  }
  const replacesPods =
    shrinks(had, gets) ||
    JSON.stringify(valueAt(had, ['template'])) !== JSON.stringify(valueAt(gets, ['template']))
  const ofPods =
    'unknown' in claims ? [] : claims.filter(({ owners }) => owners.some(({ kind }) => kind === 'Pod'))
  return [...dropped, ...(replacesPods ? ownedBy(ofPods, isBefore) : [])]
}

/** Whether a StatefulSet gives up ordinals, and deletes their PVCs. A policy that `after` omits may stay in force. */
function dropsClaims(before: NamedObject, after: NamedObject): boolean {
  const ordinals = (object: NamedObject): { start: number; end: number } => {
    const start = Number(valueAt(object, ['spec', 'ordinals', 'start']) ?? 0)
    return { start, end: start + Number(valueAt(object, ['spec', 'replicas']) ?? 1) }
  }
  const [had, gets] = [ordinals(before), ordinals(after)]
  const setsPolicy =
    valueAt(after, ['spec', 'persistentVolumeClaimRetentionPolicy', 'whenScaled']) !== undefined
  return (
    deletesClaims(setsPolicy ? after : before, 'whenScaled') &&
    had.end > had.start &&
    (gets.start > had.start || gets.end < had.end)
  )
}

const countField = /(replicas|instances|members|shards|servers|size|count)$/i

/** Whether a count is lower, at any depth. One that is omitted returns to an unknown default. */
function shrinks(had: unknown, gets: unknown): boolean {
  if (typeof had !== 'object' || had === null) return false
  return Object.entries(had).some(([key, value]) => {
    const next = (gets as Record<string, unknown> | null | undefined)?.[key]
    return typeof value === 'number'
      ? countField.test(key) && Number(next ?? 0) < value
      : shrinks(value, next)
  })
}
