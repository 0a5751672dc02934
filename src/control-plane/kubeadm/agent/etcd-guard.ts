import { rm } from 'node:fs/promises'
import { command } from '../../../agent/command.ts'
import { readIfThere, writeDurably, writeIfChanged } from '../../../agent/files.ts'
import { until } from '../../../base/until.ts'
import { dataFolderIn } from '../../../kube/kubeadm/static-pod.ts'
import { guardFile, manifestWithoutData, originalEtcdManifest } from '../host/paths.ts'
import { forcesNewCluster, withoutBootstrap } from '../manifests/etcd-guard.ts'
import { releaseVip } from './other-pods.ts'
import { manifestPath, ownManifests, processOf, restartApiserver, writeManifest } from './static-pods.ts'

/**
 * If the etcd disk is not mounted, an empty member would take part in elections. So the manifest is moved aside before
 * kubelet starts, unless an administrator has pointed it at another data directory.
 */
export async function guardEtcd(): Promise<void> {
  const [manifest, folder] = [manifestPath('etcd'), dataFolderIn(ownManifests())]
  const dropIn = `# Written by Holdfast. Without its data, etcd must not start; see \`holdfast validate cluster\`.
[Service]
ExecStartPre=-/bin/sh -c '! grep -qsxE " *path: ${folder}/?" ${manifest} || [ -d ${folder}/member ] || mv ${manifest} ${manifestWithoutData}'
`
  if (await writeIfChanged(guardFile, dropIn, 0o644)) await command('systemctl', ['daemon-reload'])
}

/** Restarts etcd with a manifest that cannot bootstrap a new cluster if the data is ever lost. */
export async function forbidBootstrap(): Promise<void> {
  const present = await readIfThere(manifestPath('etcd'))
  if (present === undefined || withoutBootstrap(present) === present) return
  await writeDurably(originalEtcdManifest, present)
  await restartEtcd(withoutBootstrap(present))
}

/** Undoes `forbidBootstrap`, unless the manifest has changed since. */
export async function restoreEtcdManifest(): Promise<void> {
  const original = await readIfThere(originalEtcdManifest)
  const present = await readIfThere(manifestPath('etcd'))
  if (original !== undefined && withoutBootstrap(original) === present && !forcesNewCluster(original))
    await restartEtcd(original)
  await rm(originalEtcdManifest, { force: true })
}

const waitOptions = { timeoutMs: 2 * 60_000, everyMs: 200 }

/**
 * The apiserver uses only the local member, so it finishes its requests first. Both manifests stay in place, so kubelet
 * restarts the pods even if this task is killed.
 */
async function restartEtcd(manifest: string): Promise<void> {
  const old = processOf('etcd')
  const runsAgain = (): boolean => ![old, undefined].includes(processOf('etcd'))
  await releaseVip()
  await restartApiserver()
  await writeManifest('etcd', manifest)
  if (await until(runsAgain, waitOptions)) return
  // kubelet keeps the old pod until it has reached an apiserver once.
  await command('systemctl', ['restart', 'kubelet'])
  if (!(await until(runsAgain, waitOptions)))
    throw new Error(`kubelet did not restart etcd. The previous manifest is ${originalEtcdManifest}`)
}
