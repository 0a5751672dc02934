import { AutoScalingGroup, type CfnAutoScalingGroup, HealthChecks } from 'aws-cdk-lib/aws-autoscaling'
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
import { Tags } from 'aws-cdk-lib/core'
import type { Construct } from 'constructs'
import { rawDiskLetters } from '../../../spec/validate-aws.ts'
import { architectureOf, defaultImage, defaultMachineType, type MachineImage } from '../defaults.ts'
import { terminationHook } from '../tags.ts'

/** If its agent is dead, a machine is terminated after this time. */
const leaveWithinSeconds = 90
/** Programs, images and logs. etcd has volumes of its own. */
const rootGib = 32

export interface MachineGroup {
  name: string
  region: string
  vpc: IVpc
  subnets: readonly ISubnet[]
  /** Resources that must exist before the first machine starts. */
  ready?: Construct | undefined
  least: number
  most: number
  machineType?: string | undefined
  image?: MachineImage | undefined
  rawDisks?: readonly { sizeGib: number }[] | undefined
  securityGroups: readonly ISecurityGroup[]
  role?: IRole
  userData?: string
  keyName?: string | undefined
  hasPublicAddress: boolean
  /** The group waits until the agent has shut down cleanly. */
  leaves: boolean
  tags: Record<string, string>
}

/**
 * Machines that are alike. The group replaces a machine only when EC2 itself calls it broken: with checks of the API, a
 * lost quorum would end every master. A new launch template applies to new machines; running ones stay.
 */
export function machineGroup(scope: Construct, id: string, group: MachineGroup): AutoScalingGroup {
  const { vpc, subnets, machineType, securityGroups, role, keyName } = group
  const { id: imageId, rootDevice } = group.image ?? defaultImage(architectureOf(machineType))
  const [first, ...others] = securityGroups
  const launchTemplate = new LaunchTemplate(scope, `${id}Template`, {
    machineImage: imageId.startsWith('ssm:')
      ? Ami.fromSsmParameter(imageId.slice('ssm:'.length))
      : Ami.genericLinux({ [group.region]: imageId }),
    instanceType: new InstanceType(machineType ?? defaultMachineType),
    requireImdsv2: true,
    // Pods are one hop further away.
    httpPutResponseHopLimit: 1,
    associatePublicIpAddress: group.hasPublicAddress,
    ...(first ? { securityGroup: first } : {}),
    ...(role ? { role } : {}),
    ...(group.userData ? { userData: UserData.custom(group.userData) } : {}),
    ...(keyName ? { keyPair: KeyPair.fromKeyPairName(scope, `${id}Key`, keyName) } : {}),
    blockDevices: [
      disk(rootDevice, rootGib),
      ...(group.rawDisks ?? []).map(({ sizeGib }, at) => disk(`/dev/sd${rawDiskLetters[at]}`, sizeGib)),
    ],
  })
  for (const other of others) launchTemplate.addSecurityGroup(other)
  const made = new AutoScalingGroup(scope, id, {
    vpc,
    vpcSubnets: { subnets: [...subnets] },
    launchTemplate,
    // No desired size: a deployment must not undo what an autoscaler did.
    minCapacity: group.least,
    maxCapacity: group.most,
    healthChecks: HealthChecks.ec2(),
  })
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
  for (const one of [made, launchTemplate]) Tags.of(one).add('Name', group.name)
  return made
}

const disk = (deviceName: string, sizeGib: number) => ({
  deviceName,
  volume: BlockDeviceVolume.ebs(sizeGib, {
    encrypted: true,
    volumeType: EbsDeviceVolumeType.GP3,
    deleteOnTermination: true,
  }),
})
