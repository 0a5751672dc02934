import { succeeds } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import type { ClusterConfiguration } from '../../../kube/kubeadm/cluster-configuration.ts'
import { minorOf } from '../../../spec/kubernetes-version.ts'
import { hasOwnBinaries } from '../observe/installation.ts'
import type { StepContext } from './step-context.ts'

const registry = 'registry.k8s.io'

/** Pre-pulls the images for kubeadm's pods, so that a registry outage cannot stop a change halfway. */
export async function pullImagesOn(
  { agents, cluster, progress }: StepContext,
  host: Host,
  { name, address, isMaster }: { name: string; address: string; isMaster: boolean },
  configuration: ClusterConfiguration & { imageRepository?: string },
): Promise<void> {
  const { imageRepository: stored = registry, kubernetesVersion } = configuration
  // These versions of kubeadm leave the old registry during an upgrade, and use the wrong path for CoreDNS in it.
  const isMigrated = stored === 'k8s.gcr.io' && ['1.25', '1.26'].includes(minorOf(kubernetesVersion))
  const imageRepository = isMigrated ? registry : stored
  progress(`pulling images on ${name}`)
  await agents.run(host, 'pull-images', {
    configuration: { ...configuration, ...(isMigrated && { imageRepository }) },
    identity: { name, address, port: cluster.spec.api.port },
    ...(isMaster ? {} : { images: [`${imageRepository}/kube-proxy:${kubernetesVersion}`] }),
  })
}

/**
 * Holdfast prefers a newer etcd patch release than kubeadm's, but a registry or an offline host may have only what
 * `kubeadm config images list` prints. No member may run the preferred minor version yet, or this would downgrade it.
 * @returns the configuration whose images were pulled
 */
export async function pullWithEtcdFallback(
  { masters, warn }: Pick<StepContext, 'masters' | 'warn'>,
  preferred: ClusterConfiguration,
  pull: (configuration: ClusterConfiguration) => Promise<void>,
): Promise<ClusterConfiguration> {
  const { imageTag, ...local } = preferred.etcd?.local ?? {}
  try {
    await pull(preferred)
    return preferred
  } catch (error) {
    // Masters and spares whose binaries Holdfast installed have only the preferred image.
    if (!imageTag || (await Promise.all(masters.map(hasOwnBinaries))).includes(true)) throw error
  }
  const fallback = { ...preferred, etcd: { ...preferred.etcd, local } }
  await pull(fallback)
  // The first failure may have been temporary.
  if (await succeeds(pull(preferred))) return preferred
  warn(
    `Cannot pull etcd ${imageTag}, so the cluster will run kubeadm's default etcd, which may lack fixes. Before 3.6.9, etcd can return stale data after a leader change.`,
  )
  return fallback
}
