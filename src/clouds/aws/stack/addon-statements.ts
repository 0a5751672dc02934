import type { PolicyStatement } from 'aws-cdk-lib/aws-iam'
import { madeFor, type Owner } from '../tags.ts'
import { allow, ownArn, tagged } from './statements.ts'

const words = (text: string): string[] => text.trim().split(/\s+/)
const calls = (service: string, names: string): string[] => words(names).map((name) => `${service}:${name}`)
const balancing = (names: string): string[] => calls('elasticloadbalancing', names)

/** AWS cannot limit these to a cluster. */
const describing = [
  ...calls(
    'ec2',
    `DescribeAvailabilityZones DescribeInstanceTypes DescribeRouteTables DescribeSecurityGroups DescribeSubnets
    DescribeVolumesModifications`,
  ),
  ...balancing(
    `DescribeListeners DescribeLoadBalancerAttributes DescribeLoadBalancerPolicies DescribeLoadBalancers
    DescribeTargetGroupAttributes DescribeTargetGroups DescribeTargetHealth`,
  ),
]

const creating = [
  ...calls('ec2', 'CreateSecurityGroup CreateVolume'),
  ...balancing('CreateListener CreateLoadBalancer CreateTargetGroup'),
]

/** Load balancers of both generations, their security groups, and disks. */
const changing = [
  ...calls(
    'ec2',
    `AttachVolume AuthorizeSecurityGroupIngress DeleteSecurityGroup DeleteVolume DetachVolume ModifyVolume
    RevokeSecurityGroupIngress`,
  ),
  ...balancing(
    `AddTags ApplySecurityGroupsToLoadBalancer AttachLoadBalancerToSubnets ConfigureHealthCheck
    CreateLoadBalancerListeners CreateLoadBalancerPolicy DeleteListener DeleteLoadBalancer
    DeleteLoadBalancerListeners DeleteTargetGroup DeregisterInstancesFromLoadBalancer DeregisterTargets
    DetachLoadBalancerFromSubnets ModifyListener ModifyLoadBalancerAttributes ModifyTargetGroup
    ModifyTargetGroupAttributes RegisterInstancesWithLoadBalancer RegisterTargets SetLoadBalancerPoliciesForBackendServer
    SetLoadBalancerPoliciesOfListener SetSecurityGroups`,
  ),
]

/**
 * What the add-ons for storage and load balancers do. They give the cluster's tag to everything that they create, and
 * may change only what has it. Volumes of etcd and the load balancers of the API do not.
 */
export function addonStatements(owner: Owner): PolicyStatement[] {
  const owned = { [madeFor(owner)]: 'owned' }
  return [
    allow(describing, ['*']),
    allow(creating, ['*'], tagged('RequestTag', owned)),
    allow(changing, ['*'], tagged('ResourceTag', owned)),
    // A request's tags do not count for the network that the security group is created in.
    allow(['ec2:CreateSecurityGroup'], [ownArn('ec2', 'vpc/*')]),
    allow(['ec2:CreateTags'], [ownArn('ec2', 'security-group/*')], {
      StringEquals: { 'ec2:CreateAction': 'CreateSecurityGroup' },
    }),
    allow(balancing('AddTags'), ['*'], {
      StringEquals: {
        ...tagged('RequestTag', owned).StringEquals,
        'elasticloadbalancing:CreateAction': words('CreateListener CreateLoadBalancer CreateTargetGroup'),
      },
    }),
  ]
}
