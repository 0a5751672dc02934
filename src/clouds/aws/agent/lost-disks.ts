import { reportLostData } from '../../../agent/addons/storage/storage.ts'
import { diskOf } from '../../../agent/addons/storage/volumes.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import type { PersistentVolume } from '../../../kube/api/objects.ts'
import type { Ec2 } from './ec2.ts'

/** EC2 may not list a new disk at first. */
const youngMs = 5 * 60_000
/** Kubernetes keeps an event for this long. */
const checkEveryMs = 60 * 60_000
/** EC2's limit. */
const valuesPerFilter = 200

/** The fields that `reportLostDisks` reads. */
export function trimVolume(volume: PersistentVolume): PersistentVolume | undefined {
  const { metadata: { annotations, creationTimestamp } = {}, spec, status } = volume
  if (!diskOf(volume) || status?.phase !== 'Bound') return undefined
  const { namespace, name, uid } = spec?.claimRef ?? {}
  return {
    metadata: { annotations, creationTimestamp },
    spec: { claimRef: { namespace, name, uid }, csi: { volumeHandle: diskOf(volume) } },
    status: { phase: status.phase },
  } as PersistentVolume
}

/**
 * A restore can bring back PersistentVolumes whose EBS volumes were deleted. This records an event on their PVCs.
 * @returns a function to call with all PersistentVolumes. It checks each EBS volume once an hour.
 */
export function reportLostDisks(
  ec2: Pick<Ec2, 'existingVolumes'>,
  api: () => Promise<Pick<KubeApi, 'create'>>,
): (volumes: readonly PersistentVolume[], nowMs: number) => Promise<void> {
  const askedAt = new Map<string, number>()
  return async (volumes, nowMs) => {
    for (const [id, atMs] of askedAt) if (nowMs - atMs >= checkEveryMs) askedAt.delete(id)
    const due = volumes.flatMap((volume) => {
      const id = diskOf(volume)
      const isYoung = nowMs - Date.parse(volume.metadata?.creationTimestamp ?? '') < youngMs
      return id && volume.status?.phase === 'Bound' && !isYoung && !askedAt.has(id) ? [{ id, volume }] : []
    })
    while (due.length > 0) {
      const batch = due.splice(0, valuesPerFilter)
      const existing = await ec2.existingVolumes(batch.map(({ id }) => id))
      for (const { id, volume } of batch) {
        if (!existing.includes(id))
          await reportLostData(await api(), volume, `Its disk ${id} does not exist. Delete the PVC.`)
        askedAt.set(id, nowMs)
      }
    }
  }
}
