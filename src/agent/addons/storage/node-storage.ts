import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { makeFolder } from '../../../base/system/files.ts'
import type { KubeApi, KubeObject } from '../../../kube/api/api.ts'
import type { PersistentVolume, PersistentVolumeClaim } from '../../../kube/api/objects.ts'
import { type Duty, forEach, only, runController } from '../../controller.ts'
import { allow, nodes } from '../../installed/access.ts'
import { type Addon, warningEvents } from '../addon.ts'
import { sharedFolder } from './claim-folder.ts'
import { createFolder, createVolume, deleteFolder, reportLostData, standardClass } from './storage.ts'
import {
  dataLost,
  folderOf,
  folderToDelete,
  nodeOf,
  refusalOf,
  selectedNode,
  trimWaitingClaim,
  volumesIn,
} from './volumes.ts'

/** Node annotation: the PVs whose directories the node has deleted. Only the coordinating master may delete PVs. */
const deletedVolumes = 'holdfast.dev/deleted-volumes'
const createdVolumes = 'holdfast.dev/created-volumes'

/**
 * A default StorageClass whose volumes are directories on the node that the scheduler chose.
 * @action keep-objects
 */
export const nodeStorage: Addon = {
  name: 'storage',
  isOn: ({ spec }) => spec.addons.storage,
  manifests: () => [
    ...allow('holdfast:storage', nodes, [
      { apiGroups: [''], resources: ['persistentvolumes'], verbs: ['list', 'watch'] },
    ]),
    standardClass('WaitForFirstConsumer'),
  ],
  serve(duty) {
    const warn = warningEvents(duty, 'ProvisioningFailed')
    runController<PersistentVolumeClaim>(
      duty,
      'persistentvolumeclaims',
      (claims) =>
        forEach(claims, async (claim) => {
          const node = claim.metadata?.annotations?.[selectedNode]
          const refusal = node
            ? refusalOf(claim)
            : 'its StorageClass needs volumeBindingMode WaitForFirstConsumer'
          if (refusal === undefined) return createVolume(await duty.api(), claim, node)
          await warn('PersistentVolumeClaim', claim, refusal)
        }),
      trimWaitingClaim,
    )
    runController<PersistentVolume>(
      duty,
      'persistentvolumes',
      (volumes) => forEach(volumes, async (volume) => deleteOnceEmpty(await duty.api(), volume)),
      only(folderToDelete),
    )
  },
}

/** @throws Error until the volume's node has deleted the directory, so that the controller retries */
async function deleteOnceEmpty(api: KubeApi, volume: PersistentVolume): Promise<void> {
  const name = volume.metadata?.name ?? ''
  const node = await api.tryGet<KubeObject>(`/api/v1/nodes/${nodeOf(volume)}`)
  // A removed node cannot delete the directory. The volume is kept because it records where the data is.
  if (!node) return
  if (!volumesIn(node, deletedVolumes).includes(name))
    throw new Error(`${nodeOf(volume)} has not deleted the data of ${name} yet`)
  await api.delete(`/api/v1/persistentvolumes/${name}`)
}

/**
 * Creates and deletes this node's volume directories. A directory without a PV is left alone.
 * @action keep-objects
 */
export function keepClaimFolders(duty: Duty): void {
  const { machineId } = duty.context.identity
  runController<PersistentVolume>(
    duty,
    'persistentvolumes',
    async (volumes) => keepFolders(await duty.api(), `/api/v1/nodes/${machineId}`, volumes),
    only((volume) => nodeOf(volume) === machineId && folderOf(volume)),
  )
}

/** A kubelet may not modify PVs, so the state is kept in Node annotations. A restore rolls both back together. */
async function keepFolders(
  api: KubeApi,
  nodePath: string,
  volumes: readonly PersistentVolume[],
): Promise<void> {
  const node = await api.get<KubeObject>(nodePath)
  const nameOf = ({ metadata }: PersistentVolume): string => metadata?.name ?? ''
  const pathOf = (volume: PersistentVolume): string => join(sharedFolder, folderOf(volume) ?? '')
  const hasNote = (annotation: string, volume: PersistentVolume): boolean =>
    volumesIn(node, annotation).includes(nameOf(volume))
  async function note(annotation: string, some: readonly PersistentVolume[]): Promise<void> {
    const names = some.map(nameOf).sort().join()
    if (names === volumesIn(node, annotation).join()) return
    await api.patch(nodePath, { metadata: { annotations: { [annotation]: names || null } } })
  }
  const released = volumes.filter(folderToDelete)
  const kept = volumes.filter((volume) => !released.includes(volume))
  const gone = kept.filter((volume) => hasNote(createdVolumes, volume) && !existsSync(pathOf(volume)))
  // Record the loss before recreating the directory, so that a crash cannot hide it.
  await note(
    dataLost,
    kept.filter((volume) => gone.includes(volume) || hasNote(dataLost, volume)),
  )
  makeFolder(sharedFolder)
  await forEach(kept, (volume) => createFolder(pathOf(volume)))
  await forEach(gone, (volume) => reportLostData(api, volume))
  await note(createdVolumes, kept)
  await forEach(released, async (volume) => void (await deleteFolder(folderOf(volume) ?? '')))
  await note(deletedVolumes, released)
}
