import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { command } from '../../../../agent/command.ts'
import { runInTransientUnit } from '../../../../agent/duties/keep-backups.ts'
import { recordEvent } from '../../../../agent/events/record.ts'
import { readIfThere, writeDurably, writeIfChanged } from '../../../../agent/files.ts'
import { isStopped } from '../../../../agent/stopped.ts'
import { until } from '../../../../base/until.ts'
import { fromKubeconfig } from '../../../../kube/api/api.ts'
import { readLogOwner } from '../../../../kube/etcd/wal.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import { dataFolderIn, walDirIn } from '../../../../kube/kubeadm/static-pod.ts'
import {
  guardFile,
  manifestPlaces,
  manifestWithoutData,
  originalEtcdManifest,
  stoppedManifests,
} from '../../host/paths.ts'
import { forcesNewCluster, withoutBootstrap } from '../../manifests/etcd-guard.ts'
import { readMemory, whyDiskUnmounted } from './data-disk.ts'
import { releaseVip } from './other-pods.ts'
import {
  manifestPath,
  moveIfThere,
  ownManifests,
  processOf,
  restartApiserver,
  writeManifest,
} from './static-pods.ts'

/**
 * If the etcd disk is not mounted, an empty member would take part in elections. So the manifest is moved aside before
 * kubelet starts, unless an administrator has pointed it at another data directory. `keepEtcdManifest` moves it back.
 * @action guard-etcd
 */
export async function guardEtcd(): Promise<void> {
  const [manifest, folder] = [manifestPath('etcd'), dataFolderIn(ownManifests())]
  const dropIn = `# Written by Holdfast. Without its data, etcd must not start; see \`holdfast validate cluster\`.
[Service]
ExecStartPre=-/bin/sh -c '! grep -qsxE " *path: ${folder}/?" ${manifest} || [ -d ${folder}/member ] || mv ${manifest} ${manifestWithoutData}'
`
  if (await writeIfChanged(guardFile, dropIn, 0o644)) await command('systemctl', ['daemon-reload'])
}

/** @returns why the manifest that the guard moved aside cannot return yet */
async function whyWithoutData(): Promise<string | undefined> {
  const folder = dataFolderIn(ownManifests())
  const unmounted = await whyDiskUnmounted()
  if (unmounted) return unmounted
  const [owner, memory] = [await readLogOwner(folder), await readMemory()]
  const hasLogElsewhere = walDirIn(ownManifests()) && existsSync(`${folder}/member`)
  if (!owner) return hasLogElsewhere ? undefined : `${folder} has no etcd log`
  if (owner.clusterId === (memory?.clusterId ?? owner.clusterId)) return undefined
  return `${folder} has another cluster's data. To start etcd with it, move ${manifestWithoutData} to ${manifestPath('etcd')}`
}

/** Undoes the guard. The manifest is stale if someone has written another, and waits if an operator has stopped etcd. */
export async function returnEtcdManifest(): Promise<void> {
  if (!existsSync(manifestWithoutData)) return
  if (manifestPlaces('etcd').filter((path) => existsSync(path)).length > 1)
    return moveIfThere(manifestWithoutData, inKubernetes('manifest-copies/etcd-without-data.yaml'))
  const why = await whyWithoutData()
  if (why) throw new Error(why)
  await moveIfThere(
    manifestWithoutData,
    manifestPath('etcd', isStopped('etcd-main') ? stoppedManifests : undefined),
  )
}

/**
 * Needs neither quorum nor the API, and has no limit, because it only undoes the guard.
 * @action guard-etcd
 * @throws Error while etcd lacks its data
 */
export async function keepEtcdManifest(): Promise<void> {
  const isAside = existsSync(manifestWithoutData)
  const isStale = isAside && existsSync(manifestPath('etcd'))
  const why = isAside && !isStale ? await whyWithoutData() : await whyDiskUnmounted()
  if (isStale || (isAside && !why)) {
    await runInTransientUnit('return-etcd-manifest', {})
    if (!isStale) recordEvent('EtcdManifestReturned', 'started etcd again, because its data is back')
  }
  if (why) throw new Error(why)
}

/** Restarts etcd with a manifest that cannot bootstrap a new cluster if the data is ever lost. */
export async function forbidBootstrap({ node }: { node: string }): Promise<void> {
  const present = await readIfThere(manifestPath('etcd'))
  if (present === undefined || withoutBootstrap(present) === present) return
  await writeDurably(originalEtcdManifest, present)
  await restartEtcd(node, withoutBootstrap(present))
}

/** Undoes `forbidBootstrap`, unless the manifest has changed since. */
export async function restoreEtcdManifest({ node }: { node: string }): Promise<void> {
  const original = await readIfThere(originalEtcdManifest)
  const present = await readIfThere(manifestPath('etcd'))
  if (original !== undefined && withoutBootstrap(original) === present && !forcesNewCluster(original))
    await restartEtcd(node, original)
  await rm(originalEtcdManifest, { force: true })
}

const waitOptions = { timeoutMs: 2 * 60_000, everyMs: 200 }
/** kubelet usually cleans up after a terminated pod within this time. */
const cleanup = { timeoutMs: 2_500, everyMs: 200 }

/**
 * If the old pod is still terminating, kubelet retries the new one only after 10 to 15 s (`allowPodStart` in
 * pkg/kubelet/pod_workers.go), or when the mirror pod is deleted. It would replace that mirror pod anyway.
 */
async function deleteMirrorPod(node: string): Promise<void> {
  const api = await fromKubeconfig(inKubernetes('kubelet.conf'), { timeoutMs: 3_000 })
  await api
    .delete(`/api/v1/namespaces/kube-system/pods/etcd-${node}`, { gracePeriodSeconds: 0 })
    .finally(api.close)
}

/**
 * The apiserver uses only the local member, so it finishes its requests first. Both manifests stay in place, so kubelet
 * restarts the pods even if this task is killed.
 */
async function restartEtcd(node: string, manifest: string): Promise<void> {
  const old = processOf('etcd')
  const runsAgain = (): boolean => ![old, undefined].includes(processOf('etcd'))
  await releaseVip()
  await restartApiserver()
  await writeManifest('etcd', manifest)
  if (await until(() => processOf('etcd') !== old, waitOptions)) {
    if (!(await until(runsAgain, cleanup))) await deleteMirrorPod(node).catch(() => {})
    if (await until(runsAgain, waitOptions)) return
  }
  // kubelet keeps the old pod until it has reached an apiserver once.
  await command('systemctl', ['restart', 'kubelet'])
  if (!(await until(runsAgain, waitOptions)))
    throw new Error(`kubelet did not restart etcd. The previous manifest is ${originalEtcdManifest}`)
}
