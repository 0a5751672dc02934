import type { AutoScalingGroup } from 'aws-cdk-lib/aws-autoscaling'
import type { ISecurityGroup, ISubnet, IVpc } from 'aws-cdk-lib/aws-ec2'
import {
  NetworkLoadBalancer,
  NetworkTargetGroup,
  Protocol,
  TargetType,
} from 'aws-cdk-lib/aws-elasticloadbalancingv2'
import { CfnRecordSet } from 'aws-cdk-lib/aws-route53'
import { type CfnResource, Duration, Tags } from 'aws-cdk-lib/core'
import type { Construct } from 'constructs'
import { ports } from '../../../base/constants.ts'
import { readinessPath } from '../../../kube/balancer/render.ts'
import { apiRecord } from '../../../spec/aws.ts'
import type { ClusterSpec } from '../../../spec/types.ts'
import { tags } from '../spec/tags.ts'

interface EndpointOptions {
  cluster: string
  /** The stack's record in Route 53. */
  record: string | undefined
  vpc: IVpc
  subnets: readonly ISubnet[]
  securityGroups: readonly ISecurityGroup[]
  healthCheck: 'https' | 'tcp'
  port: number
  isPublic: boolean
}

/** A network load balancer in front of all apiservers. It checks the readiness of each one. */
export class Endpoint {
  readonly address: string
  readonly #targets: NetworkTargetGroup

  constructor(scope: Construct, id: string, options: EndpointOptions) {
    const { cluster, record, vpc, subnets, securityGroups, healthCheck, port, isPublic } = options
    const balancer = new NetworkLoadBalancer(scope, id, {
      vpc,
      vpcSubnets: { subnets: [...subnets] },
      internetFacing: isPublic,
      securityGroups: [...securityGroups],
      crossZoneEnabled: true,
    })
    Tags.of(balancer).add(tags.endpoint, isPublic ? 'public' : 'internal')
    if (record) Tags.of(balancer).add(tags.record, record)
    Tags.of(balancer).add('Name', `API of ${cluster}`)
    this.#targets = new NetworkTargetGroup(scope, `${id}Targets`, {
      vpc,
      targetType: TargetType.INSTANCE,
      port: ports.apiserver,
      protocol: Protocol.TCP,
      // Otherwise a master could not reach itself through the load balancer.
      preserveClientIp: false,
      deregistrationDelay: Duration.seconds(30),
      healthCheck: {
        ...(healthCheck === 'tcp'
          ? { protocol: Protocol.TCP }
          : { protocol: Protocol.HTTPS, path: readinessPath }),
        interval: Duration.seconds(5),
        timeout: Duration.seconds(4),
        healthyThresholdCount: 2,
        unhealthyThresholdCount: 2,
      },
    })
    // CDK requires a type. It is the default, and adding it to a deployed template could replace the target group.
    const resource = this.#targets.node.defaultChild as CfnResource
    resource.addPropertyDeletionOverride('TargetType')
    balancer.addListener(`${id}Listener`, { port, defaultTargetGroups: [this.#targets] })
    this.address = balancer.loadBalancerDnsName
  }

  addMaster(group: AutoScalingGroup): void {
    group.attachToNetworkTargetGroup(this.#targets)
  }
}

/** What is known about the cluster's `dnsZone`. */
export interface RecordZone {
  isPrivate: boolean
  /** Without it, CloudFormation finds the zone by name, which fails if the name is ambiguous. */
  id?: string
}

/**
 * The name that kubeconfigs use. Machines use the load balancer's own name, so they do not depend on it.
 * @param addresses of the load balancers. A record in a public zone points to the public one, if there is one.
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
