import type { Problem } from '../base/errors.ts'
import { isObject } from '../base/shape.ts'
import type { ClusterSpec, InstanceGroupSpec } from './types.ts'

export const defaultRootVolumeGib = 32

export const hasBastion = ({ aws = {} }: ClusterSpec['spec']): boolean =>
  aws.bastion ?? (aws.sshAccess ?? []).length > 0

/** The size that an autoscaler may give a group. */
export const largestSize = (
  { spec }: ClusterSpec,
  { size, maxSize = 0 }: InstanceGroupSpec['spec'],
): number => (spec.cloud === 'aws' ? Math.max(size, maxSize) : size)

/** Whether Holdfast sets a group's size, rather than an autoscaler or a CDK app. */
export const hasFixedSize = ({ spec }: ClusterSpec, { maxSize }: InstanceGroupSpec['spec']): boolean =>
  spec.cloud !== 'aws' || (!spec.aws?.stack && !maxSize)

/**
 * How many of its zones a worker group keeps enabled. AWS replaces a failed worker in any of the emptiest ones, so
 * volumes need no more zones than workers. That includes volumes that are created after the last plan, so existing claims
 * cannot decide this. An autoscaler needs all zones.
 */
export const enabledZoneCount = (
  { spec }: ClusterSpec,
  { zones, size, maxSize }: InstanceGroupSpec['spec'],
): number => (!spec.addons.storage || maxSize || size === 0 ? zones.length : Math.min(size, zones.length))

/** The DNS record that the cluster requests in `dnsZone`, if any. */
export const wantedRecord = ({ metadata, spec }: ClusterSpec): string | undefined =>
  spec.dnsZone === undefined || spec.aws?.dns === 'none'
    ? undefined
    : (spec.api.dnsName ?? `api.${metadata.name}`)

/** The same, if it lies in the zone. */
export function apiRecord(cluster: ClusterSpec): string | undefined {
  const name = wantedRecord(cluster)
  return name?.endsWith(`.${cluster.spec.dnsZone}`) ? name : undefined
}

/** The statements of a policy document or, as in kops, of a bare list. @throws SyntaxError */
export function statementsOf(policy: string): Record<string, unknown>[] {
  const parsed: unknown = JSON.parse(policy)
  const found: unknown[] = [isObject(parsed) ? parsed.Statement : parsed].flat()
  if (found.length > 0 && found.every(isObject)) return found
  throw new SyntaxError('it is neither a document with a Statement nor a list of statements')
}

/**
 * A new cluster on AWS gets its own UUID, even if its spec was exported from another cluster. Only a CDK app keeps
 * the given one, because its stack already uses it.
 */
export const withNewUuid = (cluster: ClusterSpec, uuid: string): ClusterSpec =>
  cluster.spec.cloud !== 'aws' || cluster.spec.aws?.stack
    ? cluster
    : { ...cluster, spec: { ...cluster.spec, aws: { ...cluster.spec.aws, uuid } } }

/** For a cluster that has resources, which a different UUID would orphan. */
export function changedUuidProblems({ spec: before }: ClusterSpec, { spec: after }: ClusterSpec): Problem[] {
  if (before.aws?.uuid === after.aws?.uuid) return []
  const message = "the UUID cannot change, because it identifies the cluster's resources"
  return [{ severity: 'error', path: 'cluster.spec.aws.uuid', message, remedy: 'Omit it.' }]
}
