import type { Problem } from '../base/errors.ts'
import type { Declaration, EtcdName, EtcdSpec } from './types.ts'

/**
 * What declarations need to know about a cloud. Each cloud has one in its `definition.ts`, which imports only `spec`
 * and `base`, so reading a declaration loads no cloud.
 */
export interface CloudDefinition<Fields = object, GroupFields = object> {
  /** Who keeps the keys and etcd's membership: Holdfast in the state store, or kubeadm on the masters. */
  controlPlane: 'seats' | 'kubeadm'
  /** Its machines share the operator's host, so that host's routes, packages and memory matter. */
  runsOnThisHost: boolean
  /** Whether its instance groups can have `rawDisks`. */
  hasRawDisks: boolean
  /** The zod schemas of its own fields in a Cluster's `spec`, and in an InstanceGroup's. */
  fields: Fields
  groupFields: GroupFields
  defaults: CloudDefaults
  /** `create cluster` without `--cloud` chooses the cloud that recognizes a zone. */
  ownsZone?(zone: string): boolean
  /** Checks a declaration of this cloud. */
  problems?(declaration: Declaration): Problem[]
  /** Checks a declaration of another cloud for fields that only this one uses. */
  misplacedFields?(declaration: Declaration): Problem[]
}

interface CloudDefaults {
  /** Empty if the user has to name them. */
  zones: readonly string[]
  etcd: Record<EtcdName, EtcdSpec>
  masters: number
  /** Default: one in each zone. */
  workers?: number
}
