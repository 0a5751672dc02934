import { textAt } from '../../src/base/aws/xml.ts'
import type { Account } from './account.ts'
import { taggedAs, tagParameters } from './admin.ts'

const classic = { Version: '2012-06-01' }

/** What Kubernetes' controllers have created for a cluster. */
export interface Services {
  /** Each resource as AWS describes it now; an empty text for one that is gone. */
  describe(): Promise<Record<string, string>>
}

export interface Network {
  vpc: string
  subnet: string
  /** Gets a rule for the load balancer. */
  nodesGroup: string
}

/** A claim's disk, and load balancers of both kinds, with the tags that the EBS driver and the cloud controller give them. */
export async function addServices(
  { call, zones }: Account,
  clusterId: string,
  { vpc, subnet, nodesGroup }: Network,
): Promise<Services> {
  const owned = { [`kubernetes.io/cluster/${clusterId}`]: 'owned', KubernetesCluster: clusterId }
  const ofService = (name: string) =>
    tagParameters('Tags.member', { ...owned, 'kubernetes.io/service-name': `default/${name}` })
  const claim = {
    'kubernetes.io/created-for/pvc/namespace': 'default',
    'kubernetes.io/created-for/pvc/name': 'data',
  }
  const name = `a${Math.random().toString(16).slice(2)}`
  const disk = { AvailabilityZone: zones[0] ?? '', Size: '1', ...taggedAs('volume', { ...owned, ...claim }) }
  const volume = textAt(await call('ec2', 'CreateVolume', disk), 'volumeId')
  const ofBalancer = {
    GroupName: `k8s-elb-${name}`,
    GroupDescription: name,
    VpcId: vpc,
    ...taggedAs('security-group', owned),
  }
  const group = textAt(await call('ec2', 'CreateSecurityGroup', ofBalancer), 'groupId')
  const rule = { 'IpPermissions.1.IpProtocol': '-1', 'IpPermissions.1.Groups.1.GroupId': group }
  await call('ec2', 'AuthorizeSecurityGroupIngress', { GroupId: nodesGroup, ...rule })
  await call('elasticloadbalancing', 'CreateLoadBalancer', {
    ...classic,
    LoadBalancerName: name,
    'Subnets.member.1': subnet,
    'SecurityGroups.member.1': group,
    'Listeners.member.1.Protocol': 'tcp',
    'Listeners.member.1.LoadBalancerPort': '80',
    'Listeners.member.1.InstancePort': '30080',
    ...ofService('web'),
  })
  const current = { Name: name, Type: 'network', 'Subnets.member.1': subnet, ...ofService('mail') }
  await call('elasticloadbalancing', 'CreateLoadBalancer', current)
  const targets = { Name: name, Protocol: 'TCP', Port: '30025', VpcId: vpc, ...ofService('mail') }
  await call('elasticloadbalancing', 'CreateTargetGroup', targets)
  const described = (...asked: Parameters<typeof call>) =>
    call(...asked).then(
      ({ children }) =>
        JSON.stringify(children.filter((one) => !/requestId|ResponseMetadata/i.test(one.name))),
      () => '',
    )
  return {
    describe: async () => ({
      volume: await described('ec2', 'DescribeVolumes', { 'VolumeId.1': volume }),
      group: await described('ec2', 'DescribeSecurityGroups', { 'GroupId.1': group }),
      nodesGroup: await described('ec2', 'DescribeSecurityGroups', { 'GroupId.1': nodesGroup }),
      classic: await described('elasticloadbalancing', 'DescribeLoadBalancers', {
        ...classic,
        'LoadBalancerNames.member.1': name,
      }),
      current: await described('elasticloadbalancing', 'DescribeLoadBalancers', {
        'Names.member.1': name,
      }).then((text) => text.replace(/provisioning/, 'active')),
      targets: await described('elasticloadbalancing', 'DescribeTargetGroups', { 'Names.member.1': name }),
    }),
  }
}

/** A cluster of kops in a network of its own: a master, its volume for etcd, and what its Services and claims got. */
export async function addKopsCluster(account: Account, name: string): Promise<Services & { master: string }> {
  const {
    call,
    zones: [zone = ''],
  } = account
  const tags = { [`kubernetes.io/cluster/${name}`]: 'owned', KubernetesCluster: name }
  const vpc = textAt(
    await call('ec2', 'CreateVpc', { CidrBlock: '172.20.0.0/16', ...taggedAs('vpc', tags) }),
    'vpc/vpcId',
  )
  const inZone = { VpcId: vpc, CidrBlock: '172.20.0.0/19', AvailabilityZone: zone }
  const subnet = textAt(await call('ec2', 'CreateSubnet', inZone), 'subnet/subnetId')
  const ofNodes = {
    GroupName: `nodes.${name}`,
    GroupDescription: 'nodes',
    VpcId: vpc,
    ...taggedAs('security-group', tags),
  }
  const nodesGroup = textAt(await call('ec2', 'CreateSecurityGroup', ofNodes), 'groupId')
  const one = {
    MinCount: '1',
    MaxCount: '1',
    ImageId: 'ami-12345678',
    InstanceType: 't3.medium',
    SubnetId: subnet,
  }
  const master = textAt(
    await call('ec2', 'RunInstances', { ...one, ...taggedAs('instance', tags) }),
    'instancesSet/item/instanceId',
  )
  const ofEtcd = {
    AvailabilityZone: zone,
    Size: '20',
    ...taggedAs('volume', { ...tags, 'k8s.io/etcd/main': 'a/a' }),
  }
  const etcd = textAt(await call('ec2', 'CreateVolume', ofEtcd), 'volumeId')
  const services = await addServices(account, name, { vpc, subnet, nodesGroup })
  return {
    master,
    async describe() {
      const { instances, volumes } = await account.moto.facts()
      const found = (all: { id: string }[], id: string) =>
        JSON.stringify(all.find((other) => other.id === id)) ?? ''
      return { ...(await services.describe()), master: found(instances, master), etcd: found(volumes, etcd) }
    },
  }
}
