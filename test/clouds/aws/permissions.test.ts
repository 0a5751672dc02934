import { describe, expect, test } from 'vitest'
import handlers from '../../../src/clouds/aws/handler-permissions.json' with { type: 'json' }
import { declared, everything, plain, resources, tagsOf, templateOf } from './template.ts'

const full = templateOf(everything)

describe('permissions', () => {
  const statements = (role: string) =>
    resources(full, 'IAM::Policy')
      .filter(({ id }) => id.includes(role))
      .flatMap(({ properties }) => plain(properties.PolicyDocument.Statement) as Record<string, unknown>[])
      .map(({ Effect, Condition, Action, Resource }) => {
        expect(Effect).toBe('Allow')
        const where = [Resource].flat().map((one) => String(one).replace('arn:<Partition>:', ''))
        return [[Action].flat().join(' '), ...where, ...(Condition ? [JSON.stringify(Condition)] : [])].join(
          '\n  ',
        )
      })
  const images = [
    'ecr:GetAuthorizationToken\n  *',
    'ecr:BatchGetImage ecr:GetDownloadUrlForLayer\n  ecr:*:*:repository/*',
  ]
  const listing = 's3:ListBucket\n  s3:::state\n  {"StringLike":{"s3:prefix":"clusters/try.example.com/*"}}'
  const leaving = (group: string) => [
    'ec2:DescribeInstances\n  *',
    `autoscaling:CompleteLifecycleAction autoscaling:RecordLifecycleActionHeartbeat\n  autoscaling:<Region>:<AccountId>:autoScalingGroup:*\n  {"StringEquals":{"aws:ResourceTag/holdfast/cluster":"try.example.com","aws:ResourceTag/holdfast/group":"${group}"}}`,
  ]
  const bucket = 's3:::state/clusters'
  const cluster = `${bucket}/try.example.com`

  test('of a master: its seat’s record and volumes, no declaration, and its cluster’s backups', () => {
    const own = (kind: string) =>
      `"aws:${kind}/holdfast/cluster":"try.example.com","aws:${kind}/holdfast/seat":"b"`
    const volumes = 'ec2:<Region>:<AccountId>:volume/*'
    const [read, write, create, list, ...others] = statements('masteruseast1bRole')

    expect(read).toBe(`s3:GetObject\n  ${bucket}/.holdfast/assets/*\n  ${cluster}/*`)
    expect(write?.split('\n  ')).toEqual([
      's3:PutObject',
      ...['seats/b.json', 'etcd/main/genesis.json', 'etcd/events/genesis.json'].map(
        (key) => `${cluster}/${key}`,
      ),
      ...['agent-locks/*', 'join/*', 'machines/*', 'events/*', 'repairs.json'].map(
        (key) => `${cluster}/${key}`,
      ),
    ])
    expect(create).toBe(`s3:PutObject\n  ${cluster}/pki/*\n  {"Null":{"s3:if-none-match":"false"}}`)
    expect(list).toBe(listing)
    const backups = 'clusters/.holdfast/backups/try.example.com/*'
    const ofCluster =
      '{"StringEquals":{"aws:ResourceTag/holdfast/cluster":"try.example.com","aws:ResourceTag/holdfast/role":["master","node"]}}'
    // The rest is for add-ons.
    expect(others.slice(0, 8)).toEqual([
      ...images,
      'ec2:DescribeVolumes\n  *',
      `ec2:AttachVolume\n  ${volumes}\n  ec2:<Region>:<AccountId>:instance/*\n  {"StringEquals":{${own('ResourceTag')}}}`,
      `ec2:CreateVolume\n  ${volumes}\n  {"StringEquals":{${own('RequestTag')}}}`,
      `ec2:CreateTags\n  ${volumes}\n  {"StringEquals":{"ec2:CreateAction":"CreateVolume"}}`,
      `s3:GetObject s3:PutObject s3:DeleteObject s3:AbortMultipartUpload\n  s3:::state/${backups}`,
      `s3:ListBucket\n  s3:::state\n  {"StringLike":{"s3:prefix":"${backups}"}}`,
    ])
    expect(others.slice(-4, -2)).toEqual(leaving('master-us-east-1b'))
    expect(others.at(-1)).toBe(
      'kms:CreateGrant kms:Decrypt kms:DescribeKey kms:GenerateDataKey* kms:ReEncrypt*\n  *\n  {"StringEquals":{"kms:ViaService":"ec2.<Region>.amazonaws.com"}}',
    )
    expect(others.at(-2)).toBe(
      `ec2:RebootInstances autoscaling:TerminateInstanceInAutoScalingGroup\n  ec2:<Region>:<AccountId>:instance/*\n  autoscaling:<Region>:<AccountId>:autoScalingGroup:*\n  ${ofCluster}`,
    )
  })

  test('of workers: what they need to join, and no authority’s key', () => {
    const read = ['cluster.yaml', 'pki/public/*', 'machines/*.json', 'join/*.json', 'settings/groups/nodes/*']
    expect(statements('nodesRole')).toEqual([
      `s3:GetObject\n  ${bucket}/.holdfast/assets/*\n  ${read.map((key) => `${cluster}/${key}`).join('\n  ')}`,
      `s3:PutObject\n  ${cluster}/machines/*.json`,
      listing,
      ...images,
      ...leaving('nodes'),
    ])
  })

  test('of nobody but the groups of machines', () => {
    expect(resources(full, 'IAM::Role')).toHaveLength(4)
  })
})

test('the operator’s policy covers every kind of resource', () => {
  const kinds = new Set(Object.values(full.Resources).map(({ Type }) => Type))

  expect([...kinds].filter((kind) => !(kind in handlers))).toEqual([])
})

test('the roles of a cluster with the longest name need no managed policy, which operators may not create', () => {
  const metadata = { name: `${'n'.repeat(38)}.example.com` }
  const groups = everything.groups.map((group) => ({
    ...group,
    metadata: { ...group.metadata, cluster: metadata.name },
  }))

  const template = templateOf({ cluster: { ...everything.cluster, metadata }, groups })

  expect(resources(template, 'IAM::ManagedPolicy').map(({ id }) => id)).toEqual([])
})

describe('what add-ons may do on AWS', () => {
  const uuid = crypto.randomUUID()
  const template = templateOf(declared({ nodeSecurityGroups: 'sg-12345678' }, { uuid }))
  const owned = `kubernetes.io/cluster/try.example.com-${uuid}`
  const isOwned = (resource: Parameters<typeof tagsOf>[0]) => tagsOf(resource)[owned] === 'owned'

  test('a machine has exactly one security group that load balancers may change', () => {
    const groups = resources(template, 'EC2::SecurityGroup').filter(isOwned)
    const ids = groups.map(({ id }) => `<${id}.GroupId>`)

    expect(ids).toHaveLength(2)
    for (const { properties } of resources(template, 'EC2::LaunchTemplate')) {
      const { NetworkInterfaces: [card] = [], SecurityGroupIds = card?.Groups } =
        properties.LaunchTemplateData
      const own = (plain(SecurityGroupIds) as string[]).filter((id) => ids.includes(id))
      expect(own).toHaveLength(1)
    }
  })

  test('only masters may create and change things, and only with the cluster’s tag', () => {
    const policies = resources(template, 'IAM::Policy').filter(({ id }) => id.includes('DefaultPolicy'))
    const allowed = policies.map(({ id, properties }) => {
      const statements = plain(properties.PolicyDocument.Statement) as Record<string, unknown>[]
      const free = statements
        .filter(({ Condition }) => !JSON.stringify(Condition ?? {}).includes(`Tag/${owned}":"owned"`))
        .flatMap(({ Action }) => [Action].flat().map(String))
        .filter((action) => /^(ec2|elasticloadbalancing):(?!Describe)/.test(action))
      return [id.includes('nodes') ? 'worker' : 'master', free.sort().join(' ')]
    })
    // The first three are for volumes of etcd. New security groups are also allowed in the network, which has no tag.
    // The last is the EBS driver's dry run, which `controllers.test.ts` shows to create nothing.
    const master =
      'ec2:AttachVolume ec2:CreateSecurityGroup ec2:CreateTags ec2:CreateTags ec2:CreateVolume ec2:CreateVolume'

    expect(allowed).toEqual([...Array(3).fill(['master', master]), ['worker', '']])
  })

  test('the load balancers of the API do not have that tag', () => {
    const endpoints = resources(template, 'ElasticLoadBalancingV2::LoadBalancer')

    expect(endpoints).toHaveLength(1)
    expect(endpoints.filter(isOwned)).toEqual([])
  })
})
