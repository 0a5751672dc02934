import { existsSync } from 'node:fs'
import { rename, rm } from 'node:fs/promises'
import { writeDurably } from '../../../../agent/files.ts'
import { makeFolder } from '../../../../base/system/files.ts'
import { masterManifests } from '../../../../core/plan/host-node.ts'
import { nodeConfiguration } from '../../../../kube/kubeadm/cluster-configuration.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import { dataFolderIn, type Manifests } from '../../../../kube/kubeadm/static-pod.ts'
import * as paths from '../../host/paths.ts'
import { type CarriedFile, textOfFile } from '../../manifests/master-files.ts'
import { masterFiles, nodesAuthority } from '../../manifests/needed-files.ts'
import { placeFiles } from '../files.ts'
import { keepCrossSigned } from '../keys/key-history.ts'
import { dropEndpointCas, trustAtEndpoint } from '../keys/kubeconfigs.ts'
import { useLocalApiserver } from '../node/endpoint.ts'
import { forgetCluster, refuseUnmounted } from './data-disk.ts'
import { pinImages } from './images.ts'
import { type KubeadmInput, kubeadm } from './kubeadm.ts'
import { standbyKubeVip, startKubeVip, stopKubeVip } from './other-pods.ts'
import { endPod, manifestPath, moveIfThere, ownManifests, writeManifest } from './static-pods.ts'

export const workersOwn = (file: string): string => file + paths.replacedSuffix

/** Installs the cluster keys, and generates this host's certificates and kubeconfigs. Starts nothing. */
export async function prepareMaster({
  keys,
  otherCas,
  ...input
}: KubeadmInput & { keys: readonly CarriedFile[]; otherCas?: string }): Promise<void> {
  // A spare is not ready without its certificates.
  await rm(paths.spareManifests, { recursive: true, force: true })
  // Administrators copy admin.conf to workers.
  if (!existsSync(paths.kubeadmFile) && !existsSync(manifestPath('kube-apiserver')))
    for (const file of masterFiles) await moveIfThere(file, workersOwn(file))
  // Written before the keys, because it marks this host as one that may have them.
  await writeDurably(paths.kubeadmFile, nodeConfiguration(input.configuration, input.identity))
  await placeFiles(keys.filter(({ path }) => path !== nodesAuthority || !existsSync(path)))
  const authority = keys.find(({ path }) => path === nodesAuthority)
  if (otherCas && authority) await dropEndpointCas(otherCas, textOfFile(authority))
  // kubeadm rejects certificates that an earlier attempt issued for other names.
  if (!existsSync(manifestPath('kube-apiserver')))
    for (const file of masterFiles) await rm(file, { force: true })
  await kubeadm(['init', 'phase', 'certs', 'all'], input)
  // On the first master, kube-vip often mounts super-admin.conf.
  const forKubeVip = standbyKubeVip().includes('super-admin.conf') ? ['super-admin'] : []
  // kubeadm would only check an existing one, and may reject its other CAs.
  for (const user of ['admin', 'controller-manager', 'scheduler', ...forKubeVip])
    if (!existsSync(inKubernetes(`${user}.conf`))) await kubeadm(['init', 'phase', 'kubeconfig', user], input)
  await trustAtEndpoint(otherCas)
  await keepCrossSigned()
  if (!ownManifests().etcd) await forgetCluster()
}

export const timeInName = (): string =>
  new Date().toISOString().slice(0, 19).replaceAll(/[-:]/g, '').toLowerCase()

/** Moves a member's data into a new directory on the same disk. @returns that directory */
export async function setAside(dataFolder: string): Promise<string | undefined> {
  if (!existsSync(`${dataFolder}/member`)) return undefined
  const folder = `${dataFolder}/set-aside-${timeInName()}`
  makeFolder(folder)
  await rename(`${dataFolder}/member`, `${folder}/member`)
  return folder
}

/** `kubeadm upgrade` copies the whole data directory, so old data is moved out of it, unless it is a separate disk. */
export async function keepData(dataFolder: string): Promise<void> {
  const folder = await setAside(dataFolder)
  makeFolder(paths.stateFolder)
  if (folder) await rename(folder, `${paths.stateFolder}/etcd-${timeInName()}`).catch(() => {})
}

/**
 * A previous member's data would keep this one from starting. If this host was offline while etcd was rebuilt, that
 * member is still running, and the apiserver serves its stale data.
 */
export async function startMember({ manifest }: { manifest: string }): Promise<void> {
  await refuseUnmounted(dataFolderIn({ etcd: manifest }))
  await endControlPlane()
  await rm(paths.spareManifests, { recursive: true, force: true })
  await keepData(dataFolderIn({ etcd: manifest }))
  await forgetCluster()
  await writeManifest('etcd', manifest)
}

export async function endControlPlane(): Promise<void> {
  for (const component of masterManifests.toReversed()) await endPod(component)
  // Last, because kubelet may ignore removed manifests until `endPod` has restarted it.
  await stopKubeVip()
  await forgetManifests()
}

export async function forgetManifests(): Promise<void> {
  const { recoveryManifests, stoppedManifests, manifestWithoutData, originalEtcdManifest } = paths
  for (const path of [recoveryManifests, stoppedManifests, manifestWithoutData, originalEtcdManifest])
    await rm(path, { recursive: true, force: true })
}

/** Never overwrites an existing manifest. */
export async function startPods({ manifests }: { manifests: Manifests }): Promise<void> {
  for (const component of masterManifests) {
    const text = manifests[component]
    if (text && !existsSync(manifestPath(component))) await writeManifest(component, text)
  }
  // The controllers start last.
  if (existsSync(manifestPath('kube-scheduler'))) await startKubeVip()
  if (!manifests['kube-scheduler']) return
  await useLocalApiserver(ownManifests())
  await pinImages([]).catch(() => {})
}

/** Stops everything but etcd, which has to leave its cluster first. */
export async function endApiserver(): Promise<void> {
  await stopKubeVip()
  await Promise.all(
    masterManifests.filter((component) => component !== 'etcd').map((component) => endPod(component)),
  )
}
