import { Policy, type PolicyStatement, Role, ServicePrincipal } from 'aws-cdk-lib/aws-iam'
import { Aws } from 'aws-cdk-lib/core'
import type { Construct } from 'constructs'
import { groupLabel } from '../../../agent/node/node-watch.ts'
import { defaultRootVolumeGib } from '../../../spec/aws.ts'
import { bucketOfRole } from '../../../spec/backups.ts'
import type { ClusterSpec, Declaration, InstanceGroupSpec } from '../../../spec/types.ts'
import { backupPrefix } from '../../../state/backups/bucket.ts'
import { grantsTo, type StoreOperation } from '../../../state/store/access.ts'
import { architectureOf, machineTypesOf } from '../defaults.ts'
import { kubernetesClusterTag, type Owner, ownerOf, ownerTags, tags } from '../spec/tags.ts'
import { assetKey } from '../user-data.ts'
import { addPermissions, allow, ownArn, tagged } from './statements.ts'

/** The state store's location. The prefix has no leading or trailing slash, and may be empty. */
export interface StorePlace {
  bucket: string
  prefix: string
}

/**
 * The IAM role of one group's machines. State store access follows `grantsTo`. Masters may also find, attach and create
 * their own seat's volumes, manage backups, repair machines, and run the add-ons and an autoscaler.
 */
export function machineRole(
  scope: Construct,
  { cluster, groups }: Declaration,
  group: InstanceGroupSpec,
  store: StorePlace,
): Role {
  const owner = ownerOf(cluster)
  const { name } = group.metadata
  const { seat, iam = {} } = group.spec
  const role = new Role(scope, `${name}Role`, {
    assumedBy: new ServicePrincipal('ec2.amazonaws.com'),
    description: `Machines of ${name} in ${owner.cluster}`,
  })
  const ofMaster = seat
    ? [...volumeStatements(owner, seat), ...backupStatements(cluster, store), ...addonStatements(owner)]
    : []
  for (const statement of [...storeStatements(group, store), ...registryStatements(), ...ofMaster])
    role.addToPolicy(statement)
  // The CDK overestimates the default policy's size and would split off a managed one, which operators cannot create.
  const attach = (id: string, statements: PolicyStatement[]) =>
    role.attachInlinePolicy(new Policy(role, id, { statements }))
  attach('Leaving', leaveStatements(owner, name))
  if (seat) attach('Repairs', [repairStatement(owner)])
  if (seat) attach('Encryption', [encryptionStatement()])
  if (seat && groups.some(({ spec }) => spec.maxSize !== undefined))
    attach('Autoscaler', autoscalerStatements(owner))
  addPermissions(role, iam)
  return role
}

function storeStatements(
  { metadata, spec }: InstanceGroupSpec,
  { bucket, prefix }: StorePlace,
): PolicyStatement[] {
  const folder = `${prefix ? `${prefix}/` : ''}${metadata.cluster}/`
  // All machines in a group share one role, so grants cannot be scoped to a single machine.
  const grants = grantsTo({ ...spec, cluster: metadata.cluster, group: metadata.name, machineId: '*' })
  const those = (...wanted: StoreOperation[]): string[] => {
    const keys = grants.flatMap(([key, ...allowed]) =>
      allowed.some((one) => wanted.includes(one)) ? [key] : [],
    )
    // A role's policies are limited to 10 KB in total, so omit keys that a prefix already covers.
    return keys
      .filter((key) => !keys.some((other) => other !== key && other.endsWith('/') && key.startsWith(other)))
      .map((key) => folder + (key.endsWith('/') ? `${key}*` : key))
  }
  const objects = (keys: readonly string[]) => keys.map((key) => inS3(`${bucket}/${key}`))
  const created = those('create')
  // Masters need all but the operators' locks and journals. Listing every key would use a sixth of the 10 KB.
  const read = spec.role === 'master' ? [`${folder}*`] : those('read', 'write')
  return [
    allow(['s3:GetObject'], objects([assetKey(prefix, '*'), ...read])),
    // Deleting a key writes a tombstone.
    allow(['s3:PutObject'], objects(those('write', 'delete'))),
    ...(created.length > 0 ? [allow(['s3:PutObject'], objects(created), onlyNew)] : []),
    allow(['s3:ListBucket'], [inS3(bucket)], within(`${folder}*`)),
  ]
}

const inS3 = (path: string): string => `arn:${Aws.PARTITION}:s3:::${path}`
const onlyNew = { Null: { 's3:if-none-match': 'false' } }

/**
 * For a missing object, S3 returns 404 only to a caller who may list it, and otherwise 403. `s3:prefix` is then the
 * object's key: AWS Mountpoint depends on that, and so does `test_head_object_404_with_policy_prefix` in s3-tests.
 */
const within = (keys: string) => ({ StringLike: { 's3:prefix': keys } })

/** Lets machines pull images. Repositories in other accounts must allow that, too. */
const registryStatements = (): PolicyStatement[] => [
  allow(['ecr:GetAuthorizationToken'], ['*']),
  allow(['ecr:BatchGetImage', 'ecr:GetDownloadUrlForLayer'], [`arn:${Aws.PARTITION}:ecr:*:*:repository/*`]),
]

/** Masters remove expired backups. They cannot remove versions, so a bucket with versioning keeps what they delete. */
function backupStatements({ metadata, spec }: ClusterSpec, store: StorePlace): PolicyStatement[] {
  const copies = bucketOfRole(spec)
  const places = [
    { bucket: store.bucket, keys: `${backupPrefix(store.prefix, metadata.name)}*` },
    ...(copies ? [{ ...copies, keys: `${copies.prefix && `${copies.prefix}/`}${metadata.name}/*` }] : []),
  ]
  const objects = places.map(({ bucket, keys }) => inS3(`${bucket}/${keys}`))
  return [
    allow(['s3:GetObject', 's3:PutObject', 's3:DeleteObject', 's3:AbortMultipartUpload'], objects),
    ...places.map(({ bucket, keys }) => allow(['s3:ListBucket'], [inS3(bucket)], within(keys))),
  ]
}

const scalingGroups = ownArn('autoscaling', 'autoScalingGroup:*')

/** Lets a machine extend or complete the lifecycle action of its own auto scaling group, found through its tags. */
const leaveStatements = (owner: Owner, group: string): PolicyStatement[] => [
  allow(['ec2:DescribeInstances'], ['*']),
  allow(
    ['autoscaling:CompleteLifecycleAction', 'autoscaling:RecordLifecycleActionHeartbeat'],
    [scalingGroups],
    tagged('ResourceTag', { ...ownerTags(owner), [tags.group]: group }),
  ),
]

/** The role tag excludes the bastion, which has only the cluster tags. */
const repairStatement = (owner: Owner): PolicyStatement =>
  allow(
    ['ec2:RebootInstances', 'autoscaling:TerminateInstanceInAutoScalingGroup'],
    [ownArn('ec2', 'instance/*'), scalingGroups],
    tagged('ResourceTag', { ...ownerTags(owner), [tags.role]: ['master', 'node'] }),
  )

/** EC2 uses the default EBS key, which may be customer managed, as the role that creates or attaches a volume. */
const encryptionStatement = (): PolicyStatement =>
  allow(
    ['kms:CreateGrant', 'kms:Decrypt', 'kms:DescribeKey', 'kms:GenerateDataKey*', 'kms:ReEncrypt*'],
    ['*'],
    { StringEquals: { 'kms:ViaService': `ec2.${Aws.REGION}.amazonaws.com` } },
  )

function volumeStatements(owner: Owner, seat: string): PolicyStatement[] {
  const own = { ...ownerTags(owner), [tags.seat]: seat }
  const volumes = ownArn('ec2', 'volume/*')
  return [
    // EC2 cannot limit this to a cluster.
    allow(['ec2:DescribeVolumes'], ['*']),
    allow(['ec2:AttachVolume'], [volumes, ownArn('ec2', 'instance/*')], tagged('ResourceTag', own)),
    allow(['ec2:CreateVolume'], [volumes], tagged('RequestTag', own)),
    allow(['ec2:CreateTags'], [volumes], { StringEquals: { 'ec2:CreateAction': 'CreateVolume' } }),
  ]
}

const words = (text: string): string[] => text.trim().split(/\s+/)
const calls = (service: string, names: string): string[] => words(names).map((name) => `${service}:${name}`)
const balancing = (names: string): string[] => calls('elasticloadbalancing', names)

/** AWS cannot limit these to a cluster. Wildcards here and below keep the role within IAM's size limit. */
const describing = [
  ...calls(
    'ec2',
    `DescribeAvailabilityZones DescribeInstanceTypes DescribeRouteTables DescribeSecurityGroups DescribeSubnets
    DescribeVolume*`,
  ),
  ...balancing('Describe*'),
]

const creating = [
  ...calls('ec2', 'CopyVolumes CreateSecurityGroup CreateVolume'),
  ...balancing('CreateLoadBalancer CreateTargetGroup'),
]

/**
 * Load balancers of both generations, their security groups, and disks. IAM checks `CopyVolumes` and `CreateVolume`
 * against their source too, and `CreateListener` against its load balancer.
 */
const changing = [
  ...calls(
    'ec2',
    `AttachVolume AuthorizeSecurityGroupIngress CopyVolumes CreateVolume DeleteSecurityGroup DeleteVolume DetachVolume
    ModifyVolume RevokeSecurityGroupIngress`,
  ),
  ...balancing(
    `AddTags ApplySecurityGroupsToLoadBalancer AttachLoadBalancerToSubnets ConfigureHealthCheck CreateListener
    CreateLoadBalancerListeners CreateLoadBalancerPolicy Delete* Deregister* DetachLoadBalancerFromSubnets Modify*
    Register* SetLoadBalancerPolicies* SetSecurityGroups`,
  ),
]

/**
 * The EBS driver learns a volume type's IOPS limit from the error of a dry run, which lacks the cluster's tag. No real
 * volume can have that many IOPS.
 */
const iopsDryRun = { NumericEquals: { 'ec2:VolumeIops': String(2 ** 31 - 1) } }

/**
 * Permissions for the storage and load balancer add-ons. They must tag everything they create, and may modify only
 * tagged resources. That excludes the etcd volumes and the API load balancers.
 */
function addonStatements(owner: Owner): PolicyStatement[] {
  const owned = { [kubernetesClusterTag(owner)]: 'owned' }
  return [
    allow(describing, ['*']),
    allow(creating, ['*'], tagged('RequestTag', owned)),
    allow(changing, ['*'], tagged('ResourceTag', owned)),
    // Request tags do not apply to the VPC in which the security group is created.
    allow(['ec2:CreateSecurityGroup'], [ownArn('ec2', 'vpc/*')]),
    allow(['ec2:CreateVolume'], [ownArn('ec2', 'volume/*')], iopsDryRun),
    allow(['ec2:CreateTags'], ['*'], {
      StringEquals: { 'ec2:CreateAction': words('CopyVolumes CreateSecurityGroup') },
    }),
    // For a Service's additional tags, and for a VolumeAttributesClass.
    allow(['ec2:CreateTags'], [ownArn('ec2', 'security-group/*'), ownArn('ec2', 'volume/*')], {
      ...tagged('ResourceTag', owned),
      'ForAllValues:StringNotLike': { 'aws:TagKeys': 'holdfast/*' },
    }),
    allow(balancing('AddTags'), ['*'], {
      StringEquals: {
        ...tagged('RequestTag', owned).StringEquals,
        'elasticloadbalancing:CreateAction': words('CreateListener CreateLoadBalancer CreateTargetGroup'),
      },
    }),
  ]
}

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
const autoscalerStatements = (owner: Owner): PolicyStatement[] => [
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
