import { HoldfastError } from '../base/errors.ts'
import { minorOf, versionError, withoutV } from '../spec/kubernetes-version.ts'
import { type Architecture, architecture } from './architecture.ts'

/** A machine's architecture and component versions, without a leading `v`. */
export interface ComponentVersions {
  readonly architecture: Architecture
  readonly kubernetes: string
  readonly etcd: string
  readonly containerd: string
  readonly runc: string
  readonly coredns: string
  readonly cni: string
  readonly pause: string
  readonly metricsServer: string
}

const common = {
  containerd: '2.3.8',
  runc: '1.4.5',
  cni: '1.9.1',
  pause: '3.10.2',
  metricsServer: '0.9.0',
} as const

/**
 * Keyed by Kubernetes minor version. CoreDNS matches `kubeadm config images list`. etcd is a newer patch of the minor
 * version listed there: before 3.6.9, a linearizable read could return stale data after a leader change
 * (etcd-io/etcd#20418).
 */
const byMinor: Record<string, Pick<ComponentVersions, 'etcd' | 'coredns'>> = {
  '1.35': { etcd: '3.6.18', coredns: '1.13.1' },
  '1.36': { etcd: '3.6.18', coredns: '1.14.2' },
  '1.37': { etcd: '3.7.5', coredns: '1.14.6' },
}

/** What earlier releases pinned. Their clusters on hosts, and the backups of those, still name these versions. */
const formerEtcdVersions = ['3.6.16', '3.7.4']

/** The image tags that Holdfast has used for the minor version of this etcd, starting with its own. */
export const etcdTags = (etcd: string): string[] =>
  [etcd, ...formerEtcdVersions.filter((one) => minorOf(one) === minorOf(etcd))].map((one) => `${one}-0`)

/** Bump this when an image's contents change but its components do not, so that caches and buckets are refreshed. */
export const imageLayout = 5

/** Helm runs on the workstation. */
export const helmVersion = '4.3.3'

/** The agent's Node version, which matches the npm packages in package.json, and the checksums of its binaries. */
export const machineNode = {
  version: '24.24.1',
  sha256: {
    amd64: '425e9fdef49930e27a0c0d03db918fe2d309a452333070ab9e5bcde3cb484e8d',
    arm64: '4f6be88426094062daf101864398c6e76ab3dc83208f358a91d031ae0af5be58',
  },
} as const

/** The upstream image reference. */
export const metricsServerReference = (version: string): string =>
  `registry.k8s.io/metrics-server/metrics-server:v${version}`

/** Returns the components for a Kubernetes version. Throws `kubernetes-version-unsupported`. */
export function componentVersions(
  kubernetesVersion: string,
  arch: Architecture = architecture(),
): ComponentVersions {
  const kubernetes = withoutV(kubernetesVersion)
  const found = byMinor[minorOf(kubernetes)]
  const wrong = versionError(kubernetesVersion)
  if (found && !wrong) return { architecture: arch, kubernetes, ...found, ...common }
  throw new HoldfastError(
    'kubernetes-version-unsupported',
    `No assets are available for Kubernetes ${kubernetesVersion}.`,
    { ...(wrong ? { remedy: wrong.remedy } : {}) },
  )
}
