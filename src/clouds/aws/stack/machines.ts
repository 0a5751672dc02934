import {
  AutoScalingGroup,
  type AutoScalingGroupProps,
  type CfnAutoScalingGroup,
  HealthChecks,
  type SpotAllocationStrategy,
} from 'aws-cdk-lib/aws-autoscaling'
import {
  MachineImage as Ami,
  BlockDeviceVolume,
  EbsDeviceVolumeType,
  InstanceType,
  type ISecurityGroup,
  type ISubnet,
  type IVpc,
  KeyPair,
  LaunchTemplate,
  UserData,
} from 'aws-cdk-lib/aws-ec2'
import type { IRole } from 'aws-cdk-lib/aws-iam'
import { Tags, Validations } from 'aws-cdk-lib/core'
import type { Construct } from 'constructs'
import { defaultRootVolumeGib } from '../../../spec/aws.ts'
import { type MixedInstancesPolicy, SPOT_STRATEGIES } from '../../../spec/types.ts'
import { architectureOf, defaultImage, type MachineImage } from '../defaults.ts'
import { rawDiskLetters } from '../spec/groups.ts'
import { terminationHook } from '../spec/tags.ts'

/** If its agent does not respond, a machine is terminated after this timeout. */
const leaveWithinSeconds = 90

interface MachineGroup {
  name: string
  region: string
  vpc: IVpc
  subnets: readonly ISubnet[]
  /** Resources that must exist before the first machine starts. */
  ready?: Construct
  least: number
  most: number
  /** The preferred one first. */
  machineTypes: readonly [string, ...string[]]
  mix?: MixedInstancesPolicy
  rootVolumeSizeGib?: number
  image?: MachineImage
  rawDisks?: readonly { sizeGib: number }[] | undefined
  securityGroups: readonly ISecurityGroup[]
  role?: IRole
  userData?: string
  keyName?: string
  hasPublicAddress: boolean
  /** The group waits until the agent has left the cluster. */
  leaves: boolean
  tags: Record<string, string>
  /** Tags that are not propagated to instances. */
  groupTags?: Record<string, string>
}

/**
 * An auto scaling group that replaces a machine only when EC2 reports it as unhealthy. With API health checks, losing
 * quorum would terminate every master. A new launch template applies only to new machines.
 */
export function machineGroup(scope: Construct, id: string, group: MachineGroup): AutoScalingGroup {
  const { vpc, subnets, machineTypes, securityGroups, role, keyName } = group
  const [machineType] = machineTypes
  const { id: imageId, rootDevice } = group.image ?? defaultImage(architectureOf(machineType))
  const [first, ...others] = securityGroups
  const launchTemplate = new LaunchTemplate(scope, `${id}Template`, {
    machineImage: imageId.startsWith('ssm:')
      ? Ami.fromSsmParameter(imageId.slice('ssm:'.length))
      : Ami.genericLinux({ [group.region]: imageId }),
    instanceType: new InstanceType(machineType),
    requireImdsv2: true,
    // Keeps pods, which are one hop further away, from using the metadata service.
    httpPutResponseHopLimit: 1,
    associatePublicIpAddress: group.hasPublicAddress,
    ...(first ? { securityGroup: first } : {}),
    ...(role ? { role } : {}),
    ...(group.userData ? { userData: UserData.custom(group.userData) } : {}),
    ...(keyName ? { keyPair: KeyPair.fromKeyPairName(scope, `${id}Key`, keyName) } : {}),
    blockDevices: [
      disk(rootDevice, group.rootVolumeSizeGib ?? defaultRootVolumeGib),
      ...(group.rawDisks ?? []).map(({ sizeGib }, at) => disk(`/dev/sd${rawDiskLetters[at]}`, sizeGib)),
    ],
  })
  for (const other of others) launchTemplate.addSecurityGroup(other)
  const made = new AutoScalingGroup(scope, id, {
    vpc,
    vpcSubnets: { subnets: [...subnets] },
    ...(group.mix ? mixed(launchTemplate, machineTypes, group.mix) : { launchTemplate }),
    // No desired size: a deployment must not undo what an autoscaler did.
    minCapacity: group.least,
    maxCapacity: group.most,
    healthChecks: HealthChecks.ec2(),
  })
  if (group.mix) {
    const reason =
      'the rule cannot follow a mixed instances policy to its launch template, whose disks are encrypted'
    Validations.of(made).acknowledge({ id: 'AwsSolutions::AwsSolutions-EC26', reason })
  }
  if (group.leaves) {
    const resource = made.node.defaultChild as CfnAutoScalingGroup
    resource.lifecycleHookSpecificationList = [
      {
        lifecycleHookName: terminationHook,
        lifecycleTransition: 'autoscaling:EC2_INSTANCE_TERMINATING',
        heartbeatTimeout: leaveWithinSeconds,
        defaultResult: 'CONTINUE',
      },
    ]
  }
  if (group.ready) made.node.addDependency(group.ready)
  for (const [key, value] of Object.entries(group.tags)) Tags.of(made).add(key, value)
  for (const [key, value] of Object.entries(group.groupTags ?? {}))
    Tags.of(made).add(key, value, { applyToLaunchedInstances: false })
  for (const one of [made, launchTemplate]) Tags.of(one).add('Name', group.name)
  return made
}

/** With `capacityRebalance`, the group replaces an at-risk spot instance before EC2 interrupts it. */
const mixed = (
  launchTemplate: LaunchTemplate,
  types: readonly string[],
  {
    onDemandBase = 0,
    onDemandAboveBase = 100,
    spotAllocationStrategy = SPOT_STRATEGIES[0],
  }: MixedInstancesPolicy,
): Pick<AutoScalingGroupProps, 'capacityRebalance' | 'mixedInstancesPolicy'> => ({
  capacityRebalance: onDemandAboveBase < 100,
  mixedInstancesPolicy: {
    launchTemplate,
    launchTemplateOverrides: types.map((type) => ({ instanceType: new InstanceType(type) })),
    instancesDistribution: {
      onDemandBaseCapacity: onDemandBase,
      onDemandPercentageAboveBaseCapacity: onDemandAboveBase,
      spotAllocationStrategy: spotAllocationStrategy as SpotAllocationStrategy,
    },
  },
})

const disk = (deviceName: string, sizeGib: number) => ({
  deviceName,
  volume: BlockDeviceVolume.ebs(sizeGib, {
    encrypted: true,
    volumeType: EbsDeviceVolumeType.GP3,
    deleteOnTermination: true,
  }),
})
