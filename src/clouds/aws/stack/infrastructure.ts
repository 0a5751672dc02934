import { hash } from 'node:crypto'
import type { AutoScalingGroup } from 'aws-cdk-lib/aws-autoscaling'
import { CfnKeyPair, type ISecurityGroup, SecurityGroup } from 'aws-cdk-lib/aws-ec2'
import { CfnOIDCProvider, type IRole, Role, WebIdentityPrincipal } from 'aws-cdk-lib/aws-iam'
import { Tags, Token, Validations } from 'aws-cdk-lib/core'
import { Construct } from 'constructs'
import { machineNode } from '../../../assets/versions.ts'
import { userDataFor } from '../../../core/plan/machine-settings.ts'
import { apiRecord, hasBastion, largestSize } from '../../../spec/aws.ts'
import { regionIn } from '../../../spec/aws-zones.ts'
import { inSeatOrder } from '../../../spec/master-groups.ts'
import { discoveryOf, roleNameOf, stsAudience } from '../../../spec/service-accounts.ts'
import type { ClusterSpec, Declaration, InstanceGroupSpec } from '../../../spec/types.ts'
import { archiveName } from '../artifacts.ts'
import { architectureOf, bastionType, imageById, type MachineImage, machineTypesOf } from '../defaults.ts'
import { type Placement, placementOf } from '../placement.ts'
import { bastionGroup } from '../resources.ts'
import { clusterId, kubernetesClusterTag, ownerOf, ownerTags, tags } from '../spec/tags.ts'
import { bastionScript, userDataScript } from '../user-data.ts'
import { addApiRecord, Endpoint, type RecordZone } from './endpoint.ts'
import { machineGroup } from './machines.ts'
import { type ClusterNetwork, type ExistingNetwork, existingNetwork, OwnNetwork } from './network.ts'
import { autoscalerTags, machineRole, type StorePlace } from './roles.ts'
import { type Side, securityGroups } from './rules.ts'
import { addPermissions } from './statements.ts'

export interface InfrastructureProps {
  declaration: Declaration
  store: StorePlace
  /** SHA-256 of what machines download at their first boot, hexadecimal. */
  agentSha256: string
  /** Use an existing VPC instead of creating one. */
  existing?: ExistingNetwork
  /** Keyed by group name. For other groups, CloudFormation resolves the image at each deployment. */
  images?: Readonly<Record<string, MachineImage>>
  zone?: RecordZone
  /** Default: as for a new stack. */
  placement?: Placement
}

/** What all machines share. */
interface Place {
  network: ClusterNetwork
  keyName: string | undefined
}

/** Acknowledged cdk-nag findings, so that an app that contains a cluster still passes. */
const exceptions = {
  'AwsSolutions-AS3': '`holdfast validate` reports missing machines; add a topic if you want notifications',
  'AwsSolutions-ELB2':
    'network load balancers log TLS listeners only, and the apiservers terminate TLS themselves',
  'AwsSolutions-IAM5':
    'each wildcard ends at a folder of this cluster or at resources with its tags, or the call has no narrower form',
  'AwsSolutions-VPC7': 'flow logs cost money; add them to the network if you need them',
}

/**
 * All of a cluster's AWS resources, except those that must outlive the stack: the state store bucket, and the etcd
 * volumes, which masters create and reattach.
 */
export class Infrastructure extends Construct {
  /** Address of the Kubernetes API inside the VPC. */
  readonly endpoint: string
  /** Keyed by group name. */
  readonly roles = new Map<string, IRole>()
  /** By `NAMESPACE/NAME`. */
  readonly serviceAccountRoles: ReadonlyMap<string, IRole>

  constructor(scope: Construct, id: string, props: InfrastructureProps) {
    super(scope, id)
    const { cluster, groups } = props.declaration
    const { spec } = cluster
    const { name } = cluster.metadata
    const { apiAccess = [], internalApiAccess = [], apiHealthCheck = 'https' } = spec.aws ?? {}
    const { placement = placementOf(spec) } = props

    const own = props.existing ? undefined : new OwnNetwork(this, 'Network', spec, placement)
    const network = own ?? existingNetwork(props.existing as ExistingNetwork, spec.topology)
    const sides: Side[] = ['load balancer', 'masters', 'workers']
    if (hasBastion(spec)) sides.push('bastion')
    if (internalApiAccess.length > 0) sides.push('internal API')
    if (own) sides.push('SSH entrance')
    if (own?.isPrivate) sides.push('EC2 endpoint')
    const access = securityGroups(this, network.vpc, cluster, sides)
    own?.addSshEntrance(access('SSH entrance'))
    if (own?.isPrivate) own.addEc2Endpoint(access('EC2 endpoint'))

    // Both load balancers share one security group, so the internal-only CIDRs need a separate one.
    const ofInternal = sides.includes('internal API') ? [access('internal API')] : []
    const endpoint = (at: string, isPublic: boolean) =>
      new Endpoint(this, at, {
        cluster: name,
        record: apiRecord(cluster),
        vpc: network.vpc,
        subnets: spec.zones.map(isPublic ? network.public : network.machines),
        securityGroups: [access('load balancer'), ...(isPublic ? [] : ofInternal)],
        healthCheck: apiHealthCheck,
        port: spec.api.port,
        isPublic,
      })
    const internal = endpoint('Api', false)
    const open = apiAccess.length > 0 ? endpoint('PublicApi', true) : undefined
    this.endpoint = internal.address
    addApiRecord(this, cluster, { internal: internal.address, open: open?.address }, props.zone)

    const place = { network, keyName: this.#keyName(cluster) }
    for (const group of inSeatOrder(groups)) {
      const isMaster = group.spec.role === 'master'
      const made = this.#machines(props, place, group, access(isMaster ? 'masters' : 'workers'))
      if (isMaster) for (const one of [internal, open]) one?.addMaster(made)
    }
    if (hasBastion(spec)) this.#bastion(props, place, access('bastion'))
    this.serviceAccountRoles = serviceAccountRoles(this, cluster)
    Validations.of(this).acknowledge(...Object.entries(exceptions).map(([id, reason]) => ({ id, reason })))
    for (const [key, value] of Object.entries({ ...spec.cloudLabels, ...ownerTags(ownerOf(cluster)) }))
      Tags.of(this).add(key, value)
  }

  /** A key pair is immutable, so its name includes a hash of the key. */
  #keyName(cluster: ClusterSpec): string | undefined {
    const { sshPublicKey, sshKeyName } = cluster.spec.aws ?? {}
    if (sshPublicKey === undefined) return sshKeyName
    const publicKeyMaterial = sshPublicKey.trim()
    const keyName = `${clusterId(ownerOf(cluster))}-${hash('sha256', publicKeyMaterial).slice(0, 8)}`
    const pair = new CfnKeyPair(this, 'SshKey', { keyName, publicKeyMaterial })
    // Changing tags would also force a replacement, which would fail on the duplicate name.
    pair.addPropertyDeletionOverride('Tags')
    return pair.ref
  }

  #machines(
    { declaration, store, agentSha256, images = {} }: InfrastructureProps,
    { network, keyName }: Place,
    instanceGroup: InstanceGroupSpec,
    securityGroup: ISecurityGroup,
  ): AutoScalingGroup {
    const { cluster } = declaration
    const { spec, metadata } = cluster
    const {
      metadata: { name },
      spec: group,
    } = instanceGroup
    const region = regionIn(spec.zones)
    const endpoint = { address: this.endpoint, port: spec.api.port }
    const machineTypes = machineTypesOf(group)
    const arch = architectureOf(machineTypes[0])
    const role = machineRole(this, declaration, instanceGroup, store)
    this.roles.set(name, role)
    const given = group.securityGroups.map((sg, at) =>
      SecurityGroup.fromSecurityGroupId(this, `${name}-${Token.isUnresolved(sg) ? `sg-${at}` : sg}`, sg, {
        mutable: false,
      }),
    )
    return machineGroup(this, name, {
      name: `${name}.${metadata.name}`,
      region,
      vpc: network.vpc,
      subnets: group.zones.map(network.machines),
      ready: network.ready,
      least: group.size,
      most: largestSize(cluster, group),
      machineTypes,
      mix: group.mixedInstancesPolicy,
      rootVolumeSizeGib: group.rootVolumeSizeGib,
      rawDisks: group.rawDisks,
      image: images[name] ?? (group.image === undefined ? undefined : imageById(group.image)),
      securityGroups: [securityGroup, ...given],
      role,
      userData: userDataScript({
        ...store,
        agentSha256,
        nodeSha256: machineNode.sha256[arch],
        archive: archiveName(spec.kubernetesVersion, arch),
        region,
        endpoint,
        uuid: spec.aws?.uuid,
        userData: userDataFor(declaration, instanceGroup, agentSha256),
      }),
      keyName,
      hasPublicAddress: spec.topology === 'public',
      leaves: true,
      groupTags: autoscalerTags(instanceGroup),
      tags: {
        [tags.group]: name,
        [tags.role]: group.role,
        ...(group.seat === undefined ? {} : { [tags.seat]: group.seat }),
        [kubernetesClusterTag(ownerOf(cluster))]: 'owned',
      },
    })
  }

  #bastion(
    { declaration, images = {} }: InfrastructureProps,
    { network, keyName }: Place,
    securityGroup: ISecurityGroup,
  ): void {
    const { metadata, spec } = declaration.cluster
    machineGroup(this, bastionGroup, {
      name: `bastion.${metadata.name}`,
      region: regionIn(spec.zones),
      vpc: network.vpc,
      subnets: spec.zones.map(network.public),
      ready: network.ready,
      least: 1,
      most: 1,
      machineTypes: [bastionType],
      image: images[bastionGroup],
      userData: bastionScript,
      securityGroups: [securityGroup],
      keyName,
      hasPublicAddress: true,
      leaves: false,
      tags: {},
    })
  }
}

/**
 * The thumbprint of S3's root CA. IAM verifies S3 against its own CA list, but without a thumbprint it would fetch one
 * from the issuer, and a CDK app is deployed before its keys are published.
 */
const thumbprint = '9e99a48a9960b14926bb7f3b02e22da2b0ab7280'

const kopsAudience = 'amazonaws.com'

/** Lets IAM trust the cluster's tokens. Returns the roles of service accounts by `NAMESPACE/NAME`. */
function serviceAccountRoles(scope: Construct, cluster: ClusterSpec): Map<string, IRole> {
  const roles = new Map<string, IRole>()
  const discovery = discoveryOf(cluster)
  if (!discovery) return roles
  const provider = new CfnOIDCProvider(scope, 'TokenIssuer', {
    url: discovery.issuer,
    clientIdList: [stsAudience, kopsAudience],
    thumbprintList: [thumbprint],
  })
  const claims = discovery.issuer.replace('https://', '')
  for (const account of cluster.spec.aws?.serviceAccounts ?? []) {
    const { namespace, name } = account
    const role = new Role(scope, `ServiceAccount:${namespace}:${name}`, {
      roleName: roleNameOf(cluster, account),
      description: `Service account ${namespace}/${name} in ${cluster.metadata.name}`,
      assumedBy: new WebIdentityPrincipal(provider.ref, {
        StringEquals: {
          [`${claims}:sub`]: `system:serviceaccount:${namespace}:${name}`,
          [`${claims}:aud`]: stsAudience,
        },
      }),
    })
    addPermissions(role, account)
    roles.set(`${namespace}/${name}`, role)
  }
  return roles
}
