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
import { madeFor, type Owner, ownerOf, ownerTags, tags } from '../tags.ts'
import { assetKey } from '../user-data.ts'
import { addPermissions, allow, ownArn, tagged } from './statements.ts'

/** Where the state store is: a bucket, and a prefix without slashes at its ends, which may be empty. */
export interface StorePlace {
  bucket: string
  prefix: string
}

/**
 * The role of one group's machines. In the store they may do what `grantsTo` says. Masters also find, attach and create
 * the volumes of their own seat, keep backups, repair machines, and run the add-ons and an autoscaler.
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
  // The CDK overestimates the default policy, and would move a part to a managed one, which operators may not create.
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
  // All machines of a group have one role, so it cannot name a single machine.
  const grants = grantsTo({ ...spec, cluster: metadata.cluster, group: metadata.name, machineId: '*' })
  const those = (...wanted: StoreOperation[]): string[] => {
    const keys = grants.flatMap(([key, ...allowed]) =>
      allowed.some((one) => wanted.includes(one)) ? [key] : [],
    )
    // A role's policies have 10 KB together, so a key is left out if a prefix covers it.
    return keys
      .filter((key) => !keys.some((other) => other !== key && other.endsWith('/') && key.startsWith(other)))
      .map((key) => folder + (key.endsWith('/') ? `${key}*` : key))
  }
  const objects = (keys: readonly string[]) => keys.map((key) => inS3(`${bucket}/${key}`))
  const created = those('create')
  // Masters read all but operators' locks and journals, and naming the rest would take a sixth of the 10 KB.
  const read = spec.role === 'master' ? [`${folder}*`] : those('read', 'write')
  return [
    allow(['s3:GetObject'], objects([assetKey(prefix, '*'), ...read])),
    // A deleted key leaves a record of its deletion.
    allow(['s3:PutObject'], objects(those('write', 'delete'))),
    ...(created.length > 0 ? [allow(['s3:PutObject'], objects(created), onlyNew)] : []),
    allow(['s3:ListBucket'], [inS3(bucket)], within(`${folder}*`)),
  ]
}

const inS3 = (path: string): string => `arn:${Aws.PARTITION}:s3:::${path}`
const onlyNew = { Null: { 's3:if-none-match': 'false' } }

/**
 * S3 says that an object is missing only to a caller who may list it, and otherwise answers 403. `s3:prefix` is then
 * the object's key: AWS's Mountpoint depends on that, and so does `test_head_object_404_with_policy_prefix` in s3-tests.
 */
const within = (keys: string) => ({ StringLike: { 's3:prefix': keys } })

/** Machines pull images. Repositories of other accounts have to allow that, too. */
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

/** A machine tells its own auto scaling group that it needs more time, or that it has left. Its tags name that group. */
const leaveStatements = (owner: Owner, group: string): PolicyStatement[] => [
  allow(['ec2:DescribeInstances'], ['*']),
  allow(
    ['autoscaling:CompleteLifecycleAction', 'autoscaling:RecordLifecycleActionHeartbeat'],
    [scalingGroups],
    tagged('ResourceTag', { ...ownerTags(owner), [tags.group]: group }),
  ),
]

/** The bastion has the cluster's tag, but no role. */
const repairStatement = (owner: Owner): PolicyStatement =>
  allow(
    ['ec2:RebootInstances', 'autoscaling:TerminateInstanceInAutoScalingGroup'],
    [ownArn('ec2', 'instance/*'), scalingGroups],
    tagged('ResourceTag', { ...ownerTags(owner), [tags.role]: ['master', 'node'] }),
  )

/** EC2 uses the account's default key on behalf of the role that creates or attaches a volume. It may be a customer's key. */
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
function addonStatements(owner: Owner): PolicyStatement[] {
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
