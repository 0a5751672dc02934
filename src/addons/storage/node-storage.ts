import { join } from 'node:path'
import { type Duty, forEach, runController } from '../../agent/controller.ts'
import { allow, nodes } from '../../agent/installed/access.ts'
import type { KubeApi, KubeObject } from '../../controlplane/api.ts'
import { makeFolder } from '../../system/files.ts'
import type { Addon } from '../addon.ts'
import { warningEvents } from '../warning-events.ts'
import { sharedFolder } from './claim-folder.ts'
import { createFolder, createVolume, deleteFolder, standardClass } from './storage.ts'
import {
  type Claim,
  folderOf,
  folderToDelete,
  nodeOf,
  refusalOf,
  selectedNode,
  type Volume,
  waitsForVolume,
} from './volumes.ts'

/** On a node: the volumes whose folders it has deleted. Only the coordinating master may delete the volumes. */
const deletedVolumes = 'holdfast.dev/deleted-volumes'

/** A default StorageClass whose volumes are folders on the disk of the node that the scheduler chose. */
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
    runController<Claim>(duty, 'persistentvolumeclaims', (claims) =>
      forEach(claims.filter(waitsForVolume), async (claim) => {
        const node = claim.metadata?.annotations?.[selectedNode]
        const refusal = node
          ? refusalOf(claim)
          : 'its StorageClass needs volumeBindingMode WaitForFirstConsumer'
        if (refusal === undefined) return createVolume(await duty.api(), claim, node)
        await warn('PersistentVolumeClaim', claim, refusal)
      }),
    )
    runController<Volume>(duty, 'persistentvolumes', (volumes) =>
      forEach(volumes.filter(folderToDelete), async (volume) => deleteOnceEmpty(await duty.api(), volume)),
    )
  },
}

/** @throws Error until its node has deleted the folder, so that it is tried again */
async function deleteOnceEmpty(api: KubeApi, volume: Volume): Promise<void> {
  const name = volume.metadata?.name ?? ''
  const node = await api.tryGet<KubeObject>(`/api/v1/nodes/${nodeOf(volume)}`)
  // A node that has left deletes nothing. The volume stays, because it tells where the data is.
  if (!node) return
  if (!node.metadata?.annotations?.[deletedVolumes]?.split(',').includes(name))
    throw new Error(`${nodeOf(volume)} has not deleted the data of ${name} yet`)
  await api.delete(`/api/v1/persistentvolumes/${name}`)
}

/** Creates and deletes the folders of this node's volumes. A folder without a volume is left alone. */
export function keepClaimFolders(duty: Duty): void {
  const { machineId } = duty.context.identity
  let told: string | undefined
  const keep = async (volumes: readonly Volume[]): Promise<void> => {
    const deleted: string[] = []
    await forEach(volumes, async (volume) => {
      const folder = folderOf(volume) ?? ''
      makeFolder(sharedFolder)
      if (!folderToDelete(volume)) return createFolder(join(sharedFolder, folder))
      await deleteFolder(folder)
      deleted.push(volume.metadata?.name ?? '')
    })
    if (told === deleted.join()) return
    const annotations = { [deletedVolumes]: deleted.join() || null }
    await (await duty.api()).patch(`/api/v1/nodes/${machineId}`, { metadata: { annotations } })
    told = deleted.join()
  }
  runController<Volume>(duty, 'persistentvolumes', keep, (volume) =>
    folderOf(volume) && nodeOf(volume) === machineId ? volume : undefined,
  )
}
