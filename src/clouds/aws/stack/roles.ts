import { Policy, PolicyStatement, Role, ServicePrincipal } from 'aws-cdk-lib/aws-iam'
import { Aws } from 'aws-cdk-lib/core'
import type { Construct } from 'constructs'
import { backupPrefix } from '../../../backups/bucket.ts'
import { grantsTo, type StoreIdentity, type StoreOperation } from '../../../store/access.ts'
import { tags } from '../tags.ts'
import { assetKey } from '../user-data.ts'
import { addonStatements } from './addon-statements.ts'

/** Where the state store is: a bucket, and a prefix without slashes at its ends, which may be empty. */
export interface StorePlace {
  bucket: string
  prefix: string
}

/**
 * The role of one group's machines. In the store they may do what `grantsTo` says. Masters also find, attach and create
 * the volumes of their own seat, add backups, repair machines, and run the add-ons.
 */
export function machineRole(
  scope: Construct,
  id: string,
  identity: Omit<StoreIdentity, 'machineId'>,
  store: StorePlace,
): Role {
  const { cluster, group, seat } = identity
  const role = new Role(scope, id, {
    assumedBy: new ServicePrincipal('ec2.amazonaws.com'),
    description: `Machines of ${group} in ${cluster}`,
  })
  const ofMaster = seat
    ? [
        ...volumeStatements(cluster, seat),
        ...backupStatements(cluster, store),
        leaveStatement(cluster, seat),
        ...addonStatements(cluster),
      ]
    : []
  const statements = [...storeStatements(identity, store), ...registryStatements(), ...ofMaster]
  for (const statement of statements) role.addToPolicy(statement)
  // The CDK overestimates the default policy, and would move a part to a managed one, which operators may not create.
  if (seat) role.attachInlinePolicy(new Policy(role, 'Repairs', { statements: [repairStatement(cluster)] }))
  return role
}

function storeStatements(
  identity: Omit<StoreIdentity, 'machineId'>,
  { bucket, prefix }: StorePlace,
): PolicyStatement[] {
  const folder = `${prefix ? `${prefix}/` : ''}${identity.cluster}/`
  // All machines of a group have one role, so it cannot name a single machine.
  const grants = grantsTo({ ...identity, machineId: '*' })
  const those = (...wanted: StoreOperation[]): string[] => {
    const keys = grants.flatMap(([key, ...allowed]) =>
      allowed.some((one) => wanted.includes(one)) ? [key] : [],
    )
    // A role's policies have 10 KB together, so a key is left out if a prefix covers it.
    return keys
      .filter((key) => !keys.some((other) => other !== key && other.endsWith('/') && key.startsWith(other)))
      .map((key) => folder + (key.endsWith('/') ? `${key}*` : key))
  }
  const objects = (keys: readonly string[]) => keys.map((key) => `${arn('s3')}:::${bucket}/${key}`)
  const created = those('create')
  return [
    allow(['s3:GetObject'], objects([assetKey(prefix, '*'), ...those('read', 'write')])),
    // A deleted key leaves a record of its deletion.
    allow(['s3:PutObject'], objects(those('write', 'delete'))),
    ...(created.length > 0
      ? [allow(['s3:PutObject'], objects(created), { Null: { 's3:if-none-match': 'false' } })]
      : []),
    // Without this, S3 answers "forbidden" for a missing object. It cannot be limited to a prefix.
    allow(['s3:ListBucket'], [`${arn('s3')}:::${bucket}`], {
      StringLikeIfExists: { 's3:prefix': those('list').length > 0 ? those('list') : folder },
    }),
  ]
}

/** Machines pull images. Repositories of other accounts have to allow that, too. */
const registryStatements = (): PolicyStatement[] => [
  allow(['ecr:GetAuthorizationToken'], ['*']),
  allow(['ecr:BatchGetImage', 'ecr:GetDownloadUrlForLayer'], [`${arn('ecr')}:*:*:repository/*`]),
]

/** Nothing lets a machine change or delete a backup. */
function backupStatements(cluster: string, { bucket, prefix }: StorePlace): PolicyStatement[] {
  const backups = `${backupPrefix(prefix, cluster)}*`
  const objects = [`${arn('s3')}:::${bucket}/${backups}`]
  return [
    allow(['s3:GetObject'], objects),
    allow(['s3:PutObject'], objects, { Null: { 's3:if-none-match': 'false' } }),
    allow(['s3:ListBucket'], [`${arn('s3')}:::${bucket}`], { StringLike: { 's3:prefix': backups } }),
  ]
}

/** A master tells its own auto scaling group that it has stopped. */
const leaveStatement = (cluster: string, seat: string): PolicyStatement =>
  allow(
    ['autoscaling:CompleteLifecycleAction'],
    [`${arn('autoscaling')}:${Aws.REGION}:${Aws.ACCOUNT_ID}:autoScalingGroup:*`],
    {
      StringEquals: { [`aws:ResourceTag/${tags.cluster}`]: cluster, [`aws:ResourceTag/${tags.seat}`]: seat },
    },
  )

/** The bastion has the cluster's tag, but no role. */
const repairStatement = (cluster: string): PolicyStatement =>
  allow(
    ['ec2:RebootInstances', 'autoscaling:TerminateInstanceInAutoScalingGroup'],
    [
      `${arn('ec2')}:${Aws.REGION}:${Aws.ACCOUNT_ID}:instance/*`,
      `${arn('autoscaling')}:${Aws.REGION}:${Aws.ACCOUNT_ID}:autoScalingGroup:*`,
    ],
    {
      StringEquals: {
        [`aws:ResourceTag/${tags.cluster}`]: cluster,
        [`aws:ResourceTag/${tags.role}`]: ['master', 'node'],
      },
    },
  )

function volumeStatements(cluster: string, seat: string): PolicyStatement[] {
  const own = (kind: string) => ({
    [`aws:${kind}/${tags.cluster}`]: cluster,
    [`aws:${kind}/${tags.seat}`]: seat,
  })
  const resource = (name: string) => `${arn('ec2')}:${Aws.REGION}:${Aws.ACCOUNT_ID}:${name}`
  const volumes = resource('volume/*')
  return [
    // EC2 cannot limit these two to a cluster.
    allow(['ec2:DescribeInstances', 'ec2:DescribeVolumes'], ['*']),
    allow(['ec2:AttachVolume'], [volumes, resource('instance/*')], { StringEquals: own('ResourceTag') }),
    allow(['ec2:CreateVolume'], [volumes], { StringEquals: own('RequestTag') }),
    allow(['ec2:CreateTags'], [volumes], { StringEquals: { 'ec2:CreateAction': 'CreateVolume' } }),
  ]
}

const arn = (service: string): string => `arn:${Aws.PARTITION}:${service}`

const allow = (
  actions: string[],
  resources: string[],
  conditions?: Record<string, Record<string, string | string[]>>,
): PolicyStatement => new PolicyStatement({ actions, resources, ...(conditions ? { conditions } : {}) })
