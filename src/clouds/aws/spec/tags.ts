import type { ClusterSpec } from '../../../spec/types.ts'

/** Tags on a cluster's resources. Agents and commands use them to find machines and volumes. */
export const tags = {
  cluster: 'holdfast/cluster',
  uuid: 'holdfast/uuid',
  group: 'holdfast/group',
  role: 'holdfast/role',
  seat: 'holdfast/seat',
  etcd: 'holdfast/etcd',
  /** On the API's load balancers: internal or public. */
  endpoint: 'holdfast/endpoint',
  /** On the API's load balancers: the DNS record that was deployed with them. */
  record: 'holdfast/record',
} as const

/** Distinguishes a cluster's resources from those of any other cluster with the same name. */
export interface Owner {
  cluster: string
  uuid?: string
}

export const ownerOf = ({ metadata, spec }: ClusterSpec): Owner => ({
  cluster: metadata.name,
  uuid: spec.aws?.uuid,
})

/** The tags of everything that the stack or an agent creates. */
export const ownerTags = ({ cluster, uuid }: Owner): Record<string, string> => ({
  [tags.cluster]: cluster,
  ...(uuid === undefined ? {} : { [tags.uuid]: uuid }),
})

/** A cluster without a UUID owns only resources without a UUID tag. AWS filters cannot express that. */
export const isOwnedBy = ({ cluster, uuid }: Owner, given: Readonly<Record<string, string>>): boolean =>
  given[tags.cluster] === cluster && given[tags.uuid] === uuid

/** The cluster ID for Kubernetes controllers. kops uses the bare name, and deletes everything tagged with it. */
export const clusterId = ({ cluster, uuid }: Owner): string =>
  uuid === undefined ? cluster : `${cluster}-${uuid}`

/** The tag that Kubernetes' controllers look for and add to what they create. */
export const kubernetesClusterTag = (owner: Owner): string => `kubernetes.io/cluster/${clusterId(owner)}`

/**
 * Whether Kubernetes created this for the cluster. Without a UUID the tag is ambiguous, so the resource must also be
 * in the cluster's dedicated VPC.
 */
export const isCreatedByKubernetes = (
  owner: Owner,
  given: Readonly<Record<string, string>>,
  isInOwnNetwork: boolean,
): boolean =>
  given[kubernetesClusterTag(owner)] === 'owned' &&
  given[tags.cluster] === undefined &&
  (owner.uuid !== undefined || isInOwnNetwork)

/** An auto scaling group waits for this hook before it terminates a machine, so that its agent can leave cleanly. */
export const terminationHook = 'holdfast-leave'
