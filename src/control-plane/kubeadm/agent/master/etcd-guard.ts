import { rm } from 'node:fs/promises'
import { command } from '../../../../agent/command.ts'
import { readIfThere, writeDurably, writeIfChanged } from '../../../../agent/files.ts'
import { until } from '../../../../base/until.ts'
import { fromKubeconfig } from '../../../../kube/api/api.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import { dataFolderIn } from '../../../../kube/kubeadm/static-pod.ts'
import { guardFile, manifestWithoutData, originalEtcdManifest } from '../../host/paths.ts'
import { forcesNewCluster, withoutBootstrap } from '../../manifests/etcd-guard.ts'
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
