import {
  etcdSettingIn,
  etcdVariableOf,
  mainContainer,
  parsePod,
  sharedPod,
  translateManifest,
} from '../../../kube/kubeadm/static-pod.ts'

/**
 * etcd bootstraps a new cluster if its data directory is empty, unless `--initial-cluster-state` is `existing`. The new
 * cluster may even get the old cluster ID. kubeadm sets that state only on masters that join. Pure.
 */

const settingOf = (manifest: string, flag: string): string | undefined =>
  etcdSettingIn({ etcd: manifest }, flag)

/** A manual restore often leaves this flag. At its next start, the member would then drop all others. */
export const forcesNewCluster = (manifest: string): boolean =>
  /^(1|t|true)$/i.test(settingOf(manifest, 'force-new-cluster') ?? '')

export const canBootstrapCluster = (manifest: string): boolean =>
  settingOf(manifest, 'initial-cluster-state') !== 'existing' || forcesNewCluster(manifest)

/** Whether an added flag would take effect. A wrapper has its own options, and a config file overrides all flags. */
export function takesFlags(manifest: string): boolean {
  const { command = ['etcd'], args = [] } = mainContainer(sharedPod(manifest), 'etcd')
  const words = [...command, ...args].map(String)
  const program = words[words.findIndex((word) => word.startsWith('-')) - 1] ?? ''
  return /(^|\/)etcd$/.test(program) && !settingOf(manifest, 'config-file')
}

/** Returns the manifest unchanged if it already cannot bootstrap a cluster, or if it takes no flags. */
export function withoutBootstrap(manifest: string): string {
  if (!canBootstrapCluster(manifest) || !takesFlags(manifest)) return manifest
  const flags = { 'initial-cluster-state': 'existing', 'force-new-cluster': undefined }
  const pod = parsePod(manifest)
  const main = mainContainer(pod, 'etcd')
  const replaced = Object.keys(flags).map(etcdVariableOf)
  if (main.env) main.env = main.env.filter(({ name }) => !replaced.includes(name))
  return translateManifest(JSON.stringify(pod), 'etcd', { addresses: new Map(), flags })
}
