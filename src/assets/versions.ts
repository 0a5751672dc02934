import { HoldfastError } from '../common/errors.ts'

/** The version of every component for one Kubernetes version, without a leading `v`. */
export interface ComponentVersions {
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
  containerd: '2.2.0',
  runc: '1.4.4',
  cni: '1.9.1',
  pause: '3.10.2',
  metricsServer: '0.9.0',
} as const

/**
 * The versions listed by `kubeadm config images list`, the containerd 2.x that kubelet requires and the runc of the
 * same time. For etcd we use the newest patch of the minor version that kubeadm lists: before 3.6.9 a linearizable
 * read could return old data after a change of leader (etcd-io/etcd#20418).
 */
const known: readonly ComponentVersions[] = [
  { kubernetes: '1.36.3', etcd: '3.6.16', coredns: '1.14.2', ...common },
  { kubernetes: '1.37.3', etcd: '3.7.4', coredns: '1.14.6', ...common },
]

/** The image's upstream name for that version. */
export const metricsServerReference = (version: string): string =>
  `registry.k8s.io/metrics-server/metrics-server:v${version}`

/** Returns the components for a Kubernetes version. Throws `kubernetes-version-unsupported`. */
export function componentVersions(kubernetesVersion: string): ComponentVersions {
  const wanted = kubernetesVersion.replace(/^v/, '')
  const found = known.find((versions) => versions.kubernetes === wanted)
  if (found) return found
  const supported = known.map((versions) => versions.kubernetes).join(', ')
  throw new HoldfastError(
    'kubernetes-version-unsupported',
    `There are no assets for Kubernetes ${kubernetesVersion}.`,
    { remedy: `Choose one of: ${supported}.`, exitCode: 2 },
  )
}

/** This processor's name in Go and in the official releases. Throws `architecture-unsupported`. */
export function architecture(arch: string = process.arch): 'amd64' | 'arm64' {
  if (arch === 'x64') return 'amd64'
  if (arch === 'arm64') return 'arm64'
  throw new HoldfastError(
    'architecture-unsupported',
    `Machines cannot be created for the architecture ${arch}.`,
    {
      remedy: 'Use an amd64 or arm64 host.',
    },
  )
}
