import type { KubeObject } from '../../../kube/api/api.ts'
import type { PersistentVolume, PersistentVolumeClaim } from '../../../kube/api/objects.ts'
import { claimFolder, parseClaimFolder, sharedFolder } from './claim-folder.ts'

/** Decides which PVCs get a volume and which volumes are deleted. Pure. */

export const provisioner = 'holdfast.dev/shared-folder'
/** Marks a volume whose data was missing after a restore, until its user removes the annotation. */
export const dataLost = 'holdfast.dev/data-lost'
/** The node that the scheduler chose for a WaitForFirstConsumer PVC. */
export const selectedNode = 'volume.kubernetes.io/selected-node'
const maxNodeNameLength = 253
const provisionedBy = 'pv.kubernetes.io/provisioned-by'

/** Kubernetes annotates a PVC with the provisioner's name when it needs a volume. */
export const waitsForVolume = ({ metadata, spec, status }: PersistentVolumeClaim): boolean =>
  metadata?.annotations?.['volume.kubernetes.io/storage-provisioner'] === provisioner &&
  metadata.deletionTimestamp === undefined &&
  status?.phase === 'Pending' &&
  !spec?.volumeName

/** Trims a PVC to the fields that provisioning uses; undefined if it needs no volume. Its owner can make it large. */
export function trimWaitingClaim(claim: PersistentVolumeClaim): PersistentVolumeClaim | undefined {
  if (!waitsForVolume(claim)) return undefined
  const { name, namespace, uid, annotations } = claim.metadata ?? {}
  const {
    accessModes = [],
    resources,
    storageClassName,
    volumeMode,
    selector,
    dataSource,
    dataSourceRef,
  } = claim.spec ?? {}
  const [node, storage] = [annotations?.[selectedNode], resources?.requests?.['storage']]
  return {
    metadata: {
      name,
      namespace,
      uid,
      annotations: node && node.length <= maxNodeNameLength ? { [selectedNode]: node } : {},
    },
    spec: {
      accessModes: [...new Set(accessModes)],
      resources: { requests: { storage } },
      storageClassName,
      volumeMode,
      // Only their presence matters.
      selector: selector && {},
      dataSource: (dataSource ?? dataSourceRef) && { kind: '', name: '' },
    },
  } as PersistentVolumeClaim
}

/** Why a PVC cannot be provisioned, as a message for its owner. */
export function refusalOf({ spec }: PersistentVolumeClaim): string | undefined {
  if (spec?.selector) return 'a PVC with a selector can only bind to an existing volume'
  if (spec?.volumeMode === 'Block') return 'block volumes are not supported; use volumeMode Filesystem'
  if (spec?.dataSource ?? spec?.dataSourceRef)
    return 'volumes cannot be created from snapshots or other volumes'
  return undefined
}

/**
 * `local` rather than `hostPath`, so that kubelet applies a pod's fsGroup to the files.
 * @param node the only node that has the directory. Default: every node has it.
 */
export function volumeFor(
  { metadata, spec }: PersistentVolumeClaim,
  reclaimPolicy = 'Delete',
  node?: string,
) {
  const { namespace = '', name = '', uid = '' } = metadata ?? {}
  return {
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: {
      name: `pvc-${uid}`,
      annotations: { [provisionedBy]: provisioner, ...(node && { [selectedNode]: node }) },
    },
    spec: {
      accessModes: spec?.accessModes,
      capacity: { storage: spec?.resources?.requests?.storage },
      claimRef: { apiVersion: 'v1', kind: 'PersistentVolumeClaim', namespace, name, uid },
      local: { path: `${sharedFolder}/${claimFolder(namespace, name, uid)}` },
      nodeAffinity: {
        required: {
          nodeSelectorTerms: [
            {
              matchExpressions: [
                node
                  ? { key: 'kubernetes.io/hostname', operator: 'In', values: [node] }
                  : { key: 'kubernetes.io/os', operator: 'Exists' },
              ],
            },
          ],
        },
      },
      persistentVolumeReclaimPolicy: reclaimPolicy,
      storageClassName: spec?.storageClassName,
      volumeMode: 'Filesystem',
    },
  }
}

export const nodeOf = ({ metadata }: PersistentVolume): string | undefined =>
  metadata?.annotations?.[selectedNode]

/** The directory to delete with a volume; undefined if the volume is in use or must be kept. */
export const folderToDelete = (volume: PersistentVolume): string | undefined =>
  volume.status?.phase === 'Released' && volume.spec?.persistentVolumeReclaimPolicy === 'Delete'
    ? folderOf(volume)
    : undefined

/** The PV names in a Node annotation. */
export const volumesIn = ({ metadata }: KubeObject, annotation: string): string[] =>
  metadata?.annotations?.[annotation]?.split(',') ?? []

/** The ID of the disk that the EBS CSI driver created for a volume. */
export const diskOf = ({ metadata, spec }: PersistentVolume): string | undefined =>
  metadata?.annotations?.[provisionedBy] === 'ebs.csi.aws.com' ? spec?.csi?.volumeHandle : undefined

/**
 * PVCs whose data is lost, as `NAMESPACE/NAME`.
 * @param disks the IDs of the PVC disks that exist in the cloud
 */
export function claimsWithoutData(
  volumes: readonly PersistentVolume[],
  disks: readonly string[],
  nodes: readonly KubeObject[] = [],
): string[] {
  const named = nodes.flatMap((node) => volumesIn(node, dataLost))
  const isLost = (volume: PersistentVolume): boolean => {
    const { annotations, name = '' } = volume.metadata ?? {}
    const disk = diskOf(volume)
    return (
      annotations?.[dataLost] !== undefined ||
      named.includes(name) ||
      (disk !== undefined && !disks.includes(disk))
    )
  }
  return volumes
    .filter((volume) => volume.status?.phase === 'Bound' && isLost(volume))
    .map(({ spec }) => `${spec?.claimRef?.namespace}/${spec?.claimRef?.name}`)
}

/** Undefined for a volume that is not ours. */
export function folderOf({ metadata, spec }: PersistentVolume): string | undefined {
  if (metadata?.annotations?.[provisionedBy] !== provisioner) return undefined
  const [folder = '', ...above] = (spec?.local?.path ?? '').split('/').toReversed()
  if (above.toReversed().join('/') !== sharedFolder) return undefined
  return parseClaimFolder(folder)?.id
}
