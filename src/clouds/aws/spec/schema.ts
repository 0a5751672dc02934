import { z } from 'zod'
import { defaultRootVolumeGib } from '../../../spec/aws.ts'
import { count, list, text } from '../../../spec/schema-fields.ts'
import { SPOT_STRATEGIES } from '../../../spec/types.ts'

const range = 'A range such as 192.0.2.0/24.'
const subnet = 'For example subnet-12345678.'

const permissionFields = {
  policy: text('A policy document in JSON, or only its list of statements.').optional(),
  managedPolicies: list('The ARN of a policy.', 'Policies that exist already.').optional(),
}

/** `spec.aws` of a cluster. */
export const awsSchema = z
  .strictObject({
    uuid: text(
      "Marks the cluster's resources, so that Holdfast changes and deletes no others. `create` chooses it.",
    ).optional(),
    vpc: text('An existing VPC, such as vpc-12345678; by default a new one is created.').optional(),
    subnets: list(
      subnet,
      'Subnets of `vpc` for machines, one in each zone. Default: the first suitable one of each zone.',
    ).optional(),
    utilitySubnets: list(
      subnet,
      'Public subnets of `vpc` for the public load balancer and the bastion, one in each zone.',
    ).optional(),
    dns: z
      .enum(['public', 'private', 'none'])
      .meta({
        description:
          'Whether `dnsZone` is a public or a private zone; none creates no record. Default: public, if there is such a zone.',
      })
      .optional(),
    apiAccess: list(
      range,
      'CIDR ranges that may reach the Kubernetes API, through a public load balancer.',
    ).optional(),
    internalApiAccess: list(
      range,
      "CIDR ranges that the internal load balancer admits, such as those of the VPC or a VPN. Default: only the cluster's machines.",
    ).optional(),
    apiHealthCheck: z
      .enum(['https', 'tcp'])
      .meta({
        description:
          'How load balancers check an apiserver: whether it is ready, or only whether its port is open.',
        default: 'https',
      })
      .optional(),
    sshAccess: list(
      range,
      'CIDR ranges that may use SSH: to the bastion if there is one, otherwise to the machines.',
    ).optional(),
    bastion: z
      .boolean()
      .meta({ description: 'Whether there is a bastion. Default: true if `sshAccess` has a range.' })
      .optional(),
    sshKeyName: text('An EC2 key pair that may log in to all machines.').optional(),
    sshPublicKey: text('Instead of `sshKeyName`: a public key in the format of OpenSSH.').optional(),
    natPerZone: z
      .boolean()
      .meta({
        description:
          'A NAT gateway in each zone instead of one for all. Default: true, unless the zones of a deployed stack share one.',
      })
      .optional(),
    discoveryStore: text(
      'A public place, s3://BUCKET or s3://BUCKET/FOLDER, for the keys with which AWS verifies tokens of service accounts.',
    ).optional(),
    tokenIssuer: z
      .enum(['cluster', 'discoveryStore'])
      .meta({
        description:
          'Who issues new tokens. A running cluster needs `cluster` for one rolling update while it gets or loses `discoveryStore`.',
      })
      .optional(),
    serviceAccounts: z
      .array(
        z.strictObject({
          namespace: text('The namespace of the service account.'),
          name: text('The name of the service account.'),
          ...permissionFields,
        }),
      )
      .meta({ description: 'Service accounts that get an IAM role. Requires `discoveryStore`.' })
      .optional(),
    stack: text('The CloudFormation stack, if it is deployed with `cdk deploy`.').optional(),
  })
  .meta({ description: 'Only for clusters on AWS.' })

/** The fields of an instance group that describe its machines on AWS. */
export const awsGroupFields = {
  machineType: text('AWS only: the instance type. Default: t3.medium.').optional(),
  mixedInstancesPolicy: z
    .strictObject({
      instances: list(
        'For example m6i.large.',
        'Instance types instead of `machineType`, the preferred one first.',
      ).optional(),
      onDemandBase: count('So many machines are never spot instances.', {
        minimum: 0,
        default: 0,
      }).optional(),
      onDemandAboveBase: count('The percentage of the others that are not spot instances.', {
        minimum: 0,
        maximum: 100,
        default: 100,
      }).optional(),
      spotAllocationStrategy: z
        .enum(SPOT_STRATEGIES)
        .meta({ description: 'How AWS chooses among types and zones.', default: SPOT_STRATEGIES[0] })
        .optional(),
    })
    .meta({ description: 'Workers on AWS only: several instance types, and spot instances.' })
    .optional(),
  image: text('AWS only: the image, as `ami-…`, `OWNER/NAME` or `ssm:…`. Default: Debian 13.').optional(),
  rootVolumeSizeGib: count('AWS only: size of the disk for the system, images and logs, in GiB.', {
    default: defaultRootVolumeGib,
  }).optional(),
  iam: z
    .strictObject(permissionFields)
    .meta({ description: "AWS only: additional permissions of the group's role." })
    .optional(),
  securityGroups: list(
    'For example sg-12345678.',
    'AWS only: IDs of additional security groups. Requires `aws.vpc`.',
  ).optional(),
}
