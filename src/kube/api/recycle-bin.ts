import { randomUUID } from 'node:crypto'
import { timestamp } from '../../base/time-limit.ts'
import {
  type BinAction,
  type BinVolume,
  isExpiring,
  isInBin,
  isMarked,
  postponedKey,
  recycleBinKey,
} from '../../core/plan/recycle-bin.ts'
import { isKubeReason, type KubeApi } from './api.ts'
import { collect } from './collect.ts'
import type { PersistentVolume, PersistentVolumeClaim } from './objects.ts'

const volumes = '/api/v1/persistentvolumes'

export const readMarkedVolumes = (api: Pick<KubeApi, 'each'>): Promise<PersistentVolume[]> =>
  collect(api, `${volumes}?labelSelector=${recycleBinKey}`, (volume: PersistentVolume) =>
    isMarked(volume) ? [volume] : [],
  )

/**
 * The names of the volumes in the bin whose storage another PV needs for longer. The usual way to reuse a retained
 * volume is to create a new PV for it, and expiring the old one would delete the new one's data.
 */
export async function readSharedVolumes(api: Pick<KubeApi, 'each'>): Promise<Set<string | undefined>> {
  const lastUseMs = new Map<string, number>()
  const held = await collect(api, volumes, (volume: PersistentVolume) => {
    const storage = storageOf(volume)
    if (!storage) return []
    const untilMs = usedUntilMs(volume)
    lastUseMs.set(storage, Math.max(untilMs, lastUseMs.get(storage) ?? 0))
    return isInBin(volume) ? [{ name: volume.metadata?.name, storage, untilMs }] : []
  })
  const shared = held.filter(({ storage, untilMs }) => untilMs !== lastUseMs.get(storage))
  return new Set(shared.map(({ name }) => name))
}

/** A volume that a restore has reserved comes after the released ones, and before those outside the bin. */
function usedUntilMs(volume: PersistentVolume): number {
  if (!isInBin(volume)) return Number.POSITIVE_INFINITY
  return (isExpiring(volume) && Date.parse(volume.status?.lastPhaseTransitionTime ?? '')) || Number.MAX_VALUE
}

/** How many fields of these drivers' volume handles identify the directory. The PV's name may follow. */
const directoryFields = new Map([
  ['nfs.csi.k8s.io', 3],
  ['smb.csi.k8s.io', 2],
])

function storageOf({ spec: { csi, nfs, local, hostPath, nodeAffinity } = {} }: PersistentVolume) {
  if (csi) return `${csi.driver} ${csi.volumeHandle?.split('#', directoryFields.get(csi.driver ?? ''))}`
  if (nfs) return `${nfs.server}:${nfs.path}`
  const path = (local ?? hostPath)?.path
  const terms = nodeAffinity?.required?.nodeSelectorTerms ?? []
  const nodes = terms.flatMap(({ matchExpressions = [] }) => matchExpressions.map(({ values }) => values))
  return path && [path, ...nodes].join(' ')
}

/** @returns false, and changes nothing, if the volume has changed since it was read, or would expire while claimed */
export async function changeVolume(api: KubeApi, volume: BinVolume, action: BinAction): Promise<boolean> {
  if (action.kind === 'expire' && (await isClaimed(api, volume))) return false
  const { name, resourceVersion } = volume.metadata ?? {}
  const patch = patchFor(volume, action)
  try {
    await api.patch(`${volumes}/${name}${patch.status ? '/status' : ''}`, {
      ...patch,
      metadata: { ...patch.metadata, resourceVersion },
    })
    return true
  } catch (error) {
    if (isKubeReason(error, 'Conflict', 'NotFound')) return false
    throw error
  }
}

/** Kubernetes binds in several writes, so a volume can still be Released when it already has a new PVC. */
export async function isClaimed(api: KubeApi, { metadata, spec }: BinVolume): Promise<boolean> {
  const { namespace, name, uid } = spec?.claimRef ?? {}
  const claim = await api.tryGet<PersistentVolumeClaim>(
    `/api/v1/namespaces/${namespace}/persistentvolumeclaims/${name}`,
  )
  if (!claim) return false
  return uid ? claim.metadata?.uid === uid : (claim.spec?.volumeName || metadata?.name) === metadata?.name
}

function patchFor({ spec }: BinVolume, action: BinAction): Partial<Record<keyof BinVolume, object>> {
  const unmarked = { labels: { [recycleBinKey]: null }, annotations: { [postponedKey]: null } }
  switch (action.kind) {
    case 'mark':
      return {
        metadata: { labels: { [recycleBinKey]: action.retention } },
        spec: { persistentVolumeReclaimPolicy: 'Retain' },
      }
    case 'unmark':
      return { metadata: unmarked, spec: { persistentVolumeReclaimPolicy: 'Delete' } }
    case 'expire': {
      // Provisioners delete only Released volumes. A reserved one is released once it refers to a missing PVC.
      const claimRef = { uid: spec?.claimRef?.uid || randomUUID() }
      return { metadata: unmarked, spec: { persistentVolumeReclaimPolicy: 'Delete', claimRef } }
    }
    case 'opt-out':
      return { metadata: { labels: { [recycleBinKey]: 'false' } } }
    case 'postpone':
      return { metadata: { annotations: { [postponedKey]: timestamp(action.toMs) } } }
    case 'set-release-time':
      return { status: { lastPhaseTransitionTime: timestamp(action.toMs) } }
  }
}
