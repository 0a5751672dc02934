import { existsSync } from 'node:fs'
import { chmod, mkdir, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { isErrno } from '../../../base/errors.ts'
import type { KubeApi, KubeObject } from '../../../kube/api/api.ts'
import { ignoreKubeReason } from '../../../kube/api/api-transport.ts'
import { createWarningEvent } from '../../../kube/api/kubernetes-event.ts'
import type { PersistentVolume, PersistentVolumeClaim } from '../../../kube/api/objects.ts'
import { command } from '../../command.ts'
import { type Duty, forEach, runController } from '../../controller.ts'
import { type Addon, type Manifest, warningEvents } from '../addon.ts'
import { sharedFolder } from './claim-folder.ts'
import {
  dataLost,
  folderOf,
  folderToDelete,
  provisioner,
  refusalOf,
  trimWaitingClaim,
  volumeFor,
} from './volumes.ts'

const deleteTimeoutMs = 600_000

export const standardClass = (volumeBindingMode: string): Manifest => ({
  apiVersion: 'storage.k8s.io/v1',
  kind: 'StorageClass',
  metadata: { name: 'standard', annotations: { 'storageclass.kubernetes.io/is-default-class': 'true' } },
  provisioner,
  reclaimPolicy: 'Delete',
  volumeBindingMode,
})

/** A default StorageClass. All machines share its volume directories, so they survive the loss of any machine. */
export const storage: Addon = {
  name: 'storage',
  isOn: ({ spec }) => spec.addons.storage,
  manifests: () => [standardClass('Immediate')],
  serve,
}

/** @action keep-objects */
function serve(duty: Duty): void {
  const warn = warningEvents(duty, 'ProvisioningFailed')
  runController<PersistentVolumeClaim>(
    duty,
    'persistentvolumeclaims',
    (claims) =>
      forEach(claims, async (claim) => {
        const refusal = refusalOf(claim)
        if (refusal === undefined) return await createVolume(await duty.api(), claim)
        await warn('PersistentVolumeClaim', claim, refusal)
      }),
    trimWaitingClaim,
  )
  runController(
    duty,
    'persistentvolumes',
    (volumes) =>
      forEach(volumes, async ({ name, folder, isBound }) => {
        const path = `/api/v1/persistentvolumes/${name}`
        if (isBound) return replaceLostFolder(duty, path, folder)
        await deleteFolder(folder)
        await (await duty.api()).delete(path)
      }),
    (volume: PersistentVolume) => {
      const isBound = volume.status?.phase === 'Bound'
      const folder = isBound ? folderOf(volume) : folderToDelete(volume)
      return folder ? { name: volume.metadata?.name, folder, isBound } : undefined
    },
  )
}

/** A pod may have left symlinks in it. `rm` never follows them, even if they change in the meantime. */
export const deleteFolder = (folder: string): Promise<unknown> =>
  command('rm', ['-rf', '--one-file-system', '--', join(sharedFolder, folder)], {
    timeoutMs: deleteTimeoutMs,
  })

/** @param node the only node that has the directory, and creates it. By default, all nodes share the directory. */
export async function createVolume(api: KubeApi, claim: PersistentVolumeClaim, node?: string): Promise<void> {
  const classPath = `/apis/storage.k8s.io/v1/storageclasses/${claim.spec?.storageClassName}`
  const found = await api.get<KubeObject & { provisioner: string; reclaimPolicy?: string }>(classPath)
  if (found.provisioner !== provisioner) return
  const volume = volumeFor(claim, found.reclaimPolicy, node)
  if (node === undefined) await createFolder(volume.spec.local.path)
  await api.create('/api/v1/persistentvolumes', volume).catch(ignoreKubeReason('AlreadyExists'))
}

/**
 * A restore can revive PVs whose directories were deleted. An empty directory lets their pods start. The PV is
 * annotated first, so that a crash cannot hide the loss.
 */
async function replaceLostFolder(duty: Duty, path: string, folder: string): Promise<void> {
  if (existsSync(join(sharedFolder, folder)) || !existsSync(sharedFolder)) return
  const api = await duty.api()
  const annotations = { [dataLost]: new Date().toISOString() }
  const volume = await api.patch<PersistentVolume>(path, { metadata: { annotations } })
  await createFolder(join(sharedFolder, folder))
  await reportLostData(api, volume)
}

export async function reportLostData(
  api: Pick<KubeApi, 'create'>,
  { spec }: PersistentVolume,
  consequence = 'The volume is now empty.',
): Promise<void> {
  if (!spec?.claimRef) return
  const { namespace, name = '', uid = '' } = spec.claimRef
  await createWarningEvent(api, {
    about: { kind: 'PersistentVolumeClaim', namespace, name, uid },
    reason: 'DataLost',
    message: `This PVC's data is lost, and etcd backups do not contain it. ${consequence}`,
  })
}

export async function createFolder(path: string): Promise<void> {
  try {
    // Not recursive: if the shared directory is not mounted, the data would be lost with the machine.
    // Pods can run as any user, and each pod sees only its own PVCs.
    await mkdir(path)
    await chmod(path, 0o777)
  } catch (error) {
    if (!isErrno(error, 'EEXIST')) throw error
    // An empty directory may mean a crash between `mkdir` and `chmod`. Otherwise its user controls the mode.
    if ((await readdir(path)).length === 0) await chmod(path, 0o777)
  }
}
