import type { AutoScalingGroup } from 'aws-cdk-lib/aws-autoscaling'
import { type ISecurityGroup, SecurityGroup } from 'aws-cdk-lib/aws-ec2'
import { CfnRecordSet } from 'aws-cdk-lib/aws-route53'
import { Tags, Validations } from 'aws-cdk-lib/core'
import { Construct } from 'constructs'
import { machineNode } from '../../../assets/versions.ts'
import { userDataFor } from '../../../plan/machine-settings.ts'
import { regionIn } from '../../../spec/aws-zones.ts'
import { inSeatOrder } from '../../../spec/master-groups.ts'
import type { ClusterSpec, Declaration, InstanceGroupSpec } from '../../../spec/types.ts'
import { architectureOf, imageById, type MachineImage } from '../defaults.ts'
import { archiveName } from '../programs.ts'
import { madeFor, tags } from '../tags.ts'
import { userDataScript } from '../user-data.ts'
import { Endpoint } from './endpoint.ts'
import { machineGroup } from './machines.ts'
import { type ClusterNetwork, type ExistingNetwork, existingNetwork, OwnNetwork } from './network.ts'
import { machineRole, type StorePlace } from './roles.ts'
import type { Side } from './rules.ts'
import { securityGroups } from './security-groups.ts'

export interface InfrastructureProps {
  declaration: Declaration
  store: StorePlace
  /** SHA-256 of what machines download at their first boot, hexadecimal. */
  agentSha256: string
  /** Instead of a network of the cluster's own. */
  existing?: ExistingNetwork | undefined
  /** Images by their declared names, where they had to be looked up. */
  images?: Readonly<Record<string, MachineImage>>
}

/** What cdk-nag would report, so that an app with a cluster passes it. */
const exceptions = {
  'AwsSolutions-AS3': '`holdfast validate` reports missing machines; add a topic if you want notifications',
  'AwsSolutions-ELB2':
    'network load balancers log TLS listeners only, and the apiservers terminate TLS themselves',
  'AwsSolutions-IAM5':
    'each wildcard ends at a folder of this cluster or at resources with its tags, or the call has no narrower form',
  'AwsSolutions-VPC7': 'flow logs cost money; add them to the network if you need them',
}

/**
 * Everything on AWS that a cluster consists of, except what must outlive it: the state store's bucket and the volumes
 * of etcd, which masters create and find again.
 */
export class Infrastructure extends Construct {
  /** Where the Kubernetes API is reached from inside the network. */
  readonly endpoint: string

  constructor(scope: Construct, id: string, props: InfrastructureProps) {
    super(scope, id)
    const { cluster, groups } = props.declaration
    const { spec } = cluster
    const { name } = cluster.metadata
    const { apiAccess = [], sshAccess = [] } = spec.aws ?? {}

    const own = props.existing ? undefined : new OwnNetwork(this, 'Network', spec)
    const network = own ?? existingNetwork(props.existing as ExistingNetwork, spec.topology)
    const sides: Side[] = ['load balancer', 'masters', 'workers']
    if (sshAccess.length > 0) sides.push('bastion')
    if (own) sides.push('SSH entrance')
    if (own?.isPrivate) sides.push('EC2 endpoint')
    const access = securityGroups(this, network.vpc, cluster, sides)
    own?.addSshEntrance(access('SSH entrance'))
    if (own?.isPrivate) own.addEc2Endpoint(access('EC2 endpoint'))

    const endpoint = (at: string, isPublic: boolean) =>
      new Endpoint(this, at, {
        cluster: name,
        vpc: network.vpc,
        subnets: spec.zones.map(isPublic ? network.public : network.machines),
        securityGroup: access('load balancer'),
        port: spec.api.port,
        isPublic,
      })
    const internal = endpoint('Api', false)
    const endpoints = [internal, ...(apiAccess.length > 0 ? [endpoint('PublicApi', true)] : [])]
    this.endpoint = internal.address
    if (spec.dnsZone && spec.api.dnsName) {
      new CfnRecordSet(this, 'ApiName', {
        hostedZoneName: `${spec.dnsZone}.`,
        name: spec.api.dnsName,
        type: 'CNAME',
        ttl: '60',
        resourceRecords: [internal.address],
      })
    }

    for (const group of inSeatOrder(groups)) {
      const isMaster = group.spec.role === 'master'
      const made = this.#machines(props, network, group, access(isMaster ? 'masters' : 'workers'))
      if (isMaster) for (const one of endpoints) one.addMaster(made)
    }
    if (sshAccess.length > 0) this.#bastion(cluster, network, access('bastion'))
    Validations.of(this).acknowledge(...Object.entries(exceptions).map(([id, reason]) => ({ id, reason })))
    Tags.of(this).add(tags.cluster, name)
    for (const [key, value] of Object.entries(spec.cloudLabels)) Tags.of(this).add(key, value)
  }

  #machines(
    { declaration: { cluster }, store, agentSha256, images = {} }: InfrastructureProps,
    network: ClusterNetwork,
    instanceGroup: InstanceGroupSpec,
    securityGroup: ISecurityGroup,
  ): AutoScalingGroup {
    const { spec, metadata } = cluster
    const {
      metadata: { name },
      spec: group,
    } = instanceGroup
    const region = regionIn(spec.zones)
    const endpoint = { address: this.endpoint, port: spec.api.port }
    const arch = architectureOf(group.machineType)
    const given = group.securityGroups.map((sg) =>
      SecurityGroup.fromSecurityGroupId(this, `${name}-${sg}`, sg, { mutable: false }),
    )
    return machineGroup(this, name, {
      name: `${name}.${metadata.name}`,
      region,
      vpc: network.vpc,
      subnets: group.zones.map(network.machines),
      ready: network.ready,
      least: group.size,
      most: Math.max(group.size, group.maxSize ?? 0),
      machineType: group.machineType,
      rawDisks: group.rawDisks,
      image: group.image === undefined ? undefined : (images[group.image] ?? imageById(group.image)),
      securityGroups: [securityGroup, ...given],
      role: machineRole(this, `${name}Role`, { ...group, cluster: metadata.name, group: name }, store),
      userData: userDataScript({
        ...store,
        agentSha256,
        nodeSha256: machineNode.sha256[arch],
        archive: archiveName(spec.kubernetesVersion, arch),
        region,
        endpoint,
        userData: userDataFor({ cluster }, instanceGroup, agentSha256),
      }),
      keyName: spec.aws?.sshKeyName,
      hasPublicAddress: spec.topology === 'public',
      leaves: group.role === 'master',
      tags: {
        [tags.group]: name,
        [tags.role]: group.role,
        ...(group.seat === undefined ? {} : { [tags.seat]: group.seat }),
        [madeFor(metadata.name)]: 'owned',
      },
    })
  }

  #bastion({ metadata, spec }: ClusterSpec, network: ClusterNetwork, securityGroup: ISecurityGroup): void {
    machineGroup(this, 'Bastion', {
      name: `bastion.${metadata.name}`,
      region: regionIn(spec.zones),
      vpc: network.vpc,
      subnets: spec.zones.map(network.public),
      ready: network.ready,
      least: 1,
      most: 1,
      machineType: 't3.micro',
      securityGroups: [securityGroup],
      keyName: spec.aws?.sshKeyName,
      hasPublicAddress: true,
      leaves: false,
      tags: {},
    })
  }
}
