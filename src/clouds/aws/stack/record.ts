import { CfnRecordSet } from 'aws-cdk-lib/aws-route53'
import type { Construct } from 'constructs'
import { apiRecord } from '../../../spec/aws.ts'
import type { ClusterSpec } from '../../../spec/types.ts'

/** What is known about the cluster's `dnsZone`. */
export interface RecordZone {
  isPrivate: boolean
  /** Without it, CloudFormation finds the zone by its name, which fails if two zones have it. */
  id?: string | undefined
}

/**
 * The name that kubeconfigs use. Machines use the load balancer's own name, so they do not depend on it.
 * @param addresses of the load balancers. A public zone leads to the public one, if there is one.
 */
export function addApiRecord(
  scope: Construct,
  cluster: ClusterSpec,
  addresses: { internal: string; open: string | undefined },
  { isPrivate, id }: RecordZone = { isPrivate: cluster.spec.aws?.dns === 'private' },
): void {
  const name = apiRecord(cluster)
  if (name === undefined) return
  new CfnRecordSet(scope, 'ApiName', {
    ...(id ? { hostedZoneId: id } : { hostedZoneName: `${cluster.spec.dnsZone}.` }),
    name,
    type: 'CNAME',
    ttl: '60',
    resourceRecords: [isPrivate ? addresses.internal : (addresses.open ?? addresses.internal)],
  })
}
