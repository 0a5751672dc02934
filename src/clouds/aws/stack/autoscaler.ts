import type { PolicyStatement } from 'aws-cdk-lib/aws-iam'
import { groupLabel } from '../../../agent/node/node-watch.ts'
import { defaultRootVolumeGib } from '../../../spec/aws.ts'
import type { InstanceGroupSpec } from '../../../spec/types.ts'
import { architectureOf, machineTypesOf } from '../defaults.ts'
import { type Owner, ownerTags } from '../tags.ts'
import { allow, ownArn, tagged } from './statements.ts'

const prefix = 'k8s.io/cluster-autoscaler'

/**
 * cluster-autoscaler finds a group by these tags. While the group has no machine, they also tell it what a node would
 * look like. Pure.
 * @see https://github.com/kubernetes/autoscaler/blob/master/cluster-autoscaler/cloudprovider/aws/README.md
 */
export function autoscalerTags({ metadata, spec }: InstanceGroupSpec): Record<string, string> {
  if (spec.maxSize === undefined) return {}
  const labels = {
    [groupLabel]: metadata.name,
    'kubernetes.io/arch': architectureOf(machineTypesOf(spec)[0]),
    ...spec.nodeLabels,
  }
  const taints = spec.taints.map((taint) => {
    const [, key, value = '', effect] = /^([^=:]+)(?:=([^:]*))?:(\w+)$/.exec(taint) ?? []
    return [`${prefix}/node-template/taint/${key}`, `${value}:${effect}`]
  })
  return {
    [`${prefix}/enabled`]: 'true',
    [`${prefix}/${metadata.cluster}`]: 'owned',
    [`${prefix}/node-template/resources/ephemeral-storage`]: `${spec.rootVolumeSizeGib ?? defaultRootVolumeGib}G`,
    ...Object.fromEntries(
      Object.entries(labels).map(([key, value]) => [`${prefix}/node-template/label/${key}`, value]),
    ),
    ...Object.fromEntries(taints),
  }
}

/**
 * The permissions that the autoscaler needs beyond those of masters. It resizes only the groups of this cluster that
 * have a `maxSize`.
 */
export const autoscalerStatements = (owner: Owner): PolicyStatement[] => [
  allow(
    [
      'autoscaling:DescribeAutoScalingGroups',
      'autoscaling:DescribeAutoScalingInstances',
      'autoscaling:DescribeLaunchConfigurations',
      'autoscaling:DescribeScalingActivities',
      'ec2:DescribeImages',
      'ec2:DescribeLaunchTemplateVersions',
    ],
    ['*'],
  ),
  allow(
    ['autoscaling:SetDesiredCapacity'],
    [ownArn('autoscaling', 'autoScalingGroup:*')],
    tagged('ResourceTag', { ...ownerTags(owner), [`${prefix}/enabled`]: 'true' }),
  ),
]
