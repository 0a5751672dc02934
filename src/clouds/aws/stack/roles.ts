import { Policy, type PolicyStatement, Role, ServicePrincipal } from 'aws-cdk-lib/aws-iam'
import { Aws } from 'aws-cdk-lib/core'
import type { Construct } from 'constructs'
import { bucketOfRole } from '../../../spec/backups.ts'
import type { ClusterSpec, Declaration, InstanceGroupSpec } from '../../../spec/types.ts'
import { backupPrefix } from '../../../state/backups/bucket.ts'
import { grantsTo, type StoreOperation } from '../../../state/store/access.ts'
import { type Owner, ownerOf, ownerTags, tags } from '../tags.ts'
import { assetKey } from '../user-data.ts'
import { addonStatements } from './addon-statements.ts'
import { autoscalerStatements } from './autoscaler.ts'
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
