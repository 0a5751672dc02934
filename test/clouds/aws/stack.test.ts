import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { rules } from '../../../src/clouds/aws/stack/rules.ts'
import { declared, everything, plain, resources, tagsOf, templateOf, zones } from './template.ts'

/** The list as a table for docs/reference/aws.md. */
const rulesAsMarkdown = (): string =>
  [
    '| From | To | Ports |',
    '|---|---|---|',
    ...[...Map.groupBy(rules(), ({ from, to }) => `${from} | ${to}`)].map(([pair, some]) => {
      const ports = some.map(({ protocol, port, reason }) =>
        port === undefined ? 'all' : `${protocol.toUpperCase()} ${port}: ${reason}`,
      )
      return `| ${pair} | ${ports.join(' <br>')} |`
    }),
  ].join('\n')

/** Most tests look at one cluster. */
const full = templateOf(everything)
describe('security groups', () => {
  /** `from → to: ports`, from every rule of the template. */
  const opened = (template = full): string[] => {
    const names = new Map(
      resources(template, 'EC2::SecurityGroup').map(({ id, properties }) => [
        `<${id}.GroupId>`,
        String(properties.GroupDescription).replace(' of try.example.com', ''),
      ]),
    )
    const inline = resources(template, 'EC2::SecurityGroup').flatMap(({ id, properties }) =>
      (properties.SecurityGroupIngress ?? []).map((rule: object) => ({
        ...rule,
        GroupId: `<${id}.GroupId>`,
      })),
    )
    const apart = resources(template, 'EC2::SecurityGroupIngress').map(({ properties }) => plain(properties))
    return [...inline, ...apart]
      .map(({ GroupId, CidrIp, SourceSecurityGroupId: source, IpProtocol, FromPort, ToPort }) => {
        expect(FromPort).toBe(ToPort)
        const ports = IpProtocol === '-1' ? 'all' : `${IpProtocol} ${FromPort}`
        return `${CidrIp ?? names.get(source)} → ${names.get(GroupId)}: ${ports}`
      })
      .sort()
  }

  test('open these ports and no others', () => {
    expect(opened()).toEqual([
      '192.0.2.0/24 → load balancer: tcp 6443',
      '198.51.100.0/24 → bastion: tcp 22',
      'SSH entrance → masters: tcp 22',
      'SSH entrance → workers: tcp 22',
      'bastion → EC2 endpoint: tcp 443',
      'bastion → load balancer: tcp 6443',
      'bastion → masters: all',
      'bastion → workers: all',
      'load balancer → masters: tcp 6443',
      'masters → EC2 endpoint: tcp 443',
      'masters → load balancer: tcp 6443',
      'masters → masters: tcp 10250',
      'masters → masters: tcp 10270',
      'masters → masters: tcp 2379',
      'masters → masters: tcp 2380',
      'masters → masters: tcp 2382',
      'masters → masters: tcp 4002',
      'masters → masters: tcp 6443',
      'masters → masters: udp 4789',
      'masters → workers: tcp 10250',
      'masters → workers: udp 4789',
      'workers → EC2 endpoint: tcp 443',
      'workers → load balancer: tcp 6443',
      'workers → masters: tcp 10250',
      'workers → masters: tcp 10270',
      'workers → masters: tcp 6443',
      'workers → masters: udp 4789',
      'workers → workers: all',
    ])
  })

  test('are the table of rules, which the documentation has too', () => {
    const page = readFileSync(join(import.meta.dirname, '../../../docs/reference/aws.md'), 'utf8')

    expect(opened()).toHaveLength(rules().length)
    expect(page).toContain(rulesAsMarkdown())
  })

  test('let nobody in from outside unless the user says so', () => {
    const closed = opened(templateOf(declared()))

    expect(closed.filter((rule) => /^\d|bastion/.test(rule))).toEqual([])
  })

  test('admit ranges to the internal load balancer without opening the public one to them', () => {
    const template = templateOf(
      declared({}, { apiAccess: ['192.0.2.0/24'], internalApiAccess: ['0.0.0.0/0'] }),
    )
    const admitted = resources(template, 'ElasticLoadBalancingV2::LoadBalancer').map(({ properties }) => [
      properties.Scheme,
      resources(template, 'EC2::SecurityGroup')
        .filter(({ id }) => JSON.stringify(properties.SecurityGroups).includes(id))
        .flatMap((group) =>
          group.properties.SecurityGroupIngress.map(({ CidrIp }: { CidrIp: string }) => CidrIp),
        ),
    ])

    expect(admitted).toEqual([
      ['internal', ['192.0.2.0/24', '0.0.0.0/0']],
      ['internet-facing', ['192.0.2.0/24']],
    ])
  })

  test('of the user are added to ours', () => {
    const [nodes] = resources(full, 'EC2::LaunchTemplate').filter(({ id }) => id.includes('nodes'))
    const [card] = nodes?.properties.LaunchTemplateData.NetworkInterfaces ?? []

    expect(card.Groups).toEqual([expect.objectContaining({ 'Fn::GetAtt': expect.anything() }), 'sg-12345678'])
  })
})

describe('machines', () => {
  const groups = () => resources(full, 'AutoScaling::AutoScalingGroup')

  test('each master has a group of one in its zone, with its tags', () => {
    const masters = groups().filter((group) => tagsOf(group)['holdfast/role'] === 'master')

    expect(masters.map((group) => [tagsOf(group)['holdfast/seat'], tagsOf(group)['holdfast/group']])).toEqual(
      [
        ['a', 'master-us-east-1a'],
        ['b', 'master-us-east-1b'],
        ['c', 'master-us-east-1c'],
      ],
    )
    for (const { properties } of masters) {
      expect([properties.MinSize, properties.MaxSize]).toEqual(['1', '1'])
      expect(properties.VPCZoneIdentifier).toHaveLength(1)
      // Both load balancers: the internal and the public one.
      expect(properties.TargetGroupARNs).toHaveLength(2)
    }
  })

  test('no group has a desired size, replaces running machines, or believes anything but EC2 about their health', () => {
    for (const { properties, id } of groups()) {
      expect(properties.DesiredCapacity).toBeUndefined()
      expect(properties.HealthCheckType).toBe('EC2')
      expect(JSON.stringify(full.Resources[id])).not.toMatch(/RollingUpdate|ReplacingUpdate/)
    }
  })

  test('a machine can leave in order before its group ends it, and one that cannot does not block the group', () => {
    const waiting = groups().filter(({ properties }) => properties.LifecycleHookSpecificationList)

    expect(waiting.map((group) => tagsOf(group)['holdfast/role'])).toEqual([
      'master',
      'master',
      'master',
      'node',
    ])
    expect(waiting[0]?.properties.LifecycleHookSpecificationList).toEqual([
      {
        DefaultResult: 'CONTINUE',
        HeartbeatTimeout: 90,
        LifecycleHookName: 'holdfast-leave',
        LifecycleTransition: 'autoscaling:EC2_INSTANCE_TERMINATING',
      },
    ])
  })

  test('an autoscaler may add workers up to the declared number', () => {
    const declaration = declared({ nodeCount: 2 })
    for (const { spec } of declaration.groups) if (spec.role === 'node') spec.maxSize = 9

    const nodes = resources(templateOf(declaration), 'AutoScaling::AutoScalingGroup').at(-1)

    expect(nodes?.properties).toMatchObject({ MinSize: '2', MaxSize: '9' })
  })

  test('workers can have empty disks', () => {
    const declaration = declared()
    for (const { spec } of declaration.groups) if (spec.role === 'node') spec.rawDisks = [{ sizeGib: 100 }]

    const nodes = resources(templateOf(declaration), 'EC2::LaunchTemplate').at(-1)

    expect(nodes?.properties.LaunchTemplateData.BlockDeviceMappings).toMatchObject([
      { DeviceName: '/dev/xvda' },
      { DeviceName: '/dev/sdf', Ebs: { DeleteOnTermination: true, Encrypted: true, VolumeSize: 100 } },
    ])
  })

  test('want session tokens for metadata, keep pods away from it, and encrypt their disks', () => {
    for (const { properties } of resources(full, 'EC2::LaunchTemplate')) {
      const { MetadataOptions, BlockDeviceMappings } = properties.LaunchTemplateData

      expect(MetadataOptions).toEqual({ HttpTokens: 'required', HttpPutResponseHopLimit: 1 })
      expect(BlockDeviceMappings).toEqual([
        {
          DeviceName: '/dev/xvda',
          Ebs: { DeleteOnTermination: true, Encrypted: true, VolumeSize: 32, VolumeType: 'gp3' },
        },
      ])
    }
  })

  test('are told who they are, and where the API is', () => {
    const [master] = resources(full, 'EC2::LaunchTemplate')
    const { 'Fn::Base64': script } = plain(master?.properties.LaunchTemplateData.UserData) as {
      'Fn::Base64': string
    }
    const settings = JSON.parse(/\{[\s\S]*?\n\}/.exec(script)?.[0] ?? '')

    expect(settings).toMatchObject({ cluster: 'try.example.com', seat: 'a', role: 'master', bucket: 'state' })
    expect(settings.endpoint).toEqual({
      address: expect.stringMatching(/^<HoldfastApi\w+\.DNSName>$/),
      port: 6443,
    })
    expect(script.length).toBeLessThan(16_000)
  })
})

test('the load balancers ask each apiserver whether it is ready', () => {
  for (const { properties } of resources(full, 'ElasticLoadBalancingV2::TargetGroup')) {
    expect(properties).toMatchObject({
      Port: 6443,
      Protocol: 'TCP',
      HealthCheckProtocol: 'HTTPS',
      HealthCheckPath:
        '/readyz?exclude=etcd-override-0&exclude=etcd-override-readiness-0&exclude=poststarthook/rbac/bootstrap-roles',
    })
    expect(properties.TargetGroupAttributes).toContainEqual({
      Key: 'preserve_client_ip.enabled',
      Value: 'false',
    })
  }
  const schemes = resources(full, 'ElasticLoadBalancingV2::LoadBalancer').map(
    ({ properties }) => properties.Scheme,
  )
  expect(schemes).toEqual(['internal', 'internet-facing'])
})

test('the load balancers can do without a TLS handshake', () => {
  const [group] = resources(
    templateOf(declared({}, { apiHealthCheck: 'tcp' })),
    'ElasticLoadBalancingV2::TargetGroup',
  )

  expect([group?.properties.HealthCheckProtocol, group?.properties.HealthCheckPath]).toEqual([
    'TCP',
    undefined,
  ])
})

test('everything has the tags of the cluster and of the user, and nothing outlives the stack', () => {
  for (const [id, resource] of Object.entries(full.Resources)) {
    expect(resource).not.toHaveProperty('DeletionPolicy')
    const tags = resource.Properties?.['Tags']
    if (Array.isArray(tags))
      expect(tagsOf({ id, properties: resource.Properties })).toMatchObject({
        'holdfast/cluster': 'try.example.com',
        Team: 'Dev',
      })
  }
  expect([...resources(full, 'S3::Bucket'), ...resources(full, 'EC2::Volume')]).toEqual([])
})

describe('the network', () => {
  const ranges = (count: number): string[] =>
    resources(templateOf(declared({ zones: zones(count), masterZones: 'us-east-1a' })), 'EC2::Subnet').map(
      ({ properties }) => `${properties.AvailabilityZone} ${properties.CidrBlock}`,
    )

  test('keeps its subnets when the cluster gets more zones', () => {
    const [one, three, five] = [ranges(1), ranges(3), ranges(5)]

    expect(three).toHaveLength(6)
    expect(three).toEqual(expect.arrayContaining(one))
    expect(five).toEqual(expect.arrayContaining(three))
  })

  test('has one NAT gateway, one for each zone, or none', () => {
    const gateways = (...given: Parameters<typeof declared>) =>
      resources(templateOf(declared(...given)), 'EC2::NatGateway').length

    expect(gateways({}, { natPerZone: false })).toBe(1)
    expect(gateways()).toBe(3)
    expect(gateways({ egress: 'none' })).toBe(0)
    expect(gateways({ topology: 'public' })).toBe(0)
  })

  test('reaches S3 and EC2 without the internet', () => {
    const services = resources(full, 'EC2::VPCEndpoint').map(({ properties }) => properties.ServiceName)

    expect(services).toEqual(['com.amazonaws.us-east-1.s3', 'com.amazonaws.us-east-1.ec2'])
  })

  test('lets operators reach machines over SSH, as AWS allows them', () => {
    expect(resources(full, 'EC2::InstanceConnectEndpoint')).toHaveLength(1)
  })

  test('can be one that exists', () => {
    const subnets = ['a', 'b', 'c'].flatMap((zone) =>
      [true, false].map((isPublic) => ({
        id: `subnet-123456${zone}${isPublic ? 1 : 2}`,
        zone: `us-east-1${zone}`,
        isPublic,
      })),
    )
    const template = templateOf(declared(), { vpc: { id: 'vpc-12345678', cidr: '10.9.0.0/16', subnets } })
    const places = resources(template, 'AutoScaling::AutoScalingGroup').map(
      ({ properties }) => properties.VPCZoneIdentifier,
    )

    expect(resources(template, 'EC2::VPC')).toEqual([])
    // A network can have one only, and may have it already.
    expect(resources(template, 'EC2::InstanceConnectEndpoint')).toEqual([])
    expect(places).toEqual([
      ['subnet-123456a2'],
      ['subnet-123456b2'],
      ['subnet-123456c2'],
      ['subnet-123456a2', 'subnet-123456b2', 'subnet-123456c2'],
    ])
    const missing = {
      id: 'vpc-12345678',
      cidr: '10.9.0.0/16',
      subnets: subnets.filter(({ isPublic }) => isPublic),
    }
    expect(() => templateOf(declared(), { vpc: missing })).toThrow('no private subnet in us-east-1a')
  })
})

test.each([1, 3, 5, 7])('%i masters have as many groups', (count) => {
  const template = templateOf(
    declared({ masterCount: count, masterZones: zones(Math.min(count, 3)), topology: 'public' }),
  )
  const masters = resources(template, 'AutoScaling::AutoScalingGroup').filter(
    (group) => tagsOf(group)['holdfast/seat'],
  )

  expect(masters).toHaveLength(count)
})
