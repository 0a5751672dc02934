import { describe, expect, test } from 'vitest'
import { awsClient } from '../../../src/base/aws/client.ts'
import { elementsAt, textAt } from '../../../src/base/aws/xml.ts'
import { classic } from '../../../src/clouds/aws/api.ts'
import { applyCluster } from '../../../src/operations/cluster/apply.ts'
import { createCluster } from '../../../src/operations/cluster/create.ts'
import { deleteCluster } from '../../../src/operations/cluster/delete.ts'
import { type Account, credentialsOf } from '../../aws-emulator/account.ts'
import { type AdminCall, adminCall, taggedAs, tagParameters } from '../../aws-emulator/admin.ts'
import type { InstanceFacts } from '../../aws-emulator/facts.ts'
import { whyNoMoto } from '../../aws-emulator/moto.ts'
import { beforeAllWithAccount, type Operator } from './operator.ts'
import { declared } from './template.ts'

// The calls and tags follow cloud-provider-aws 1.37.0 (pkg/providers/v1/aws.go, aws_loadbalancer.go and tags.go) and
// aws-ebs-csi-driver 1.63.1 (pkg/cloud/cloud.go and pkg/driver/controller.go). Neither program runs here.

const why = whyNoMoto()
const name = 'try.example.com'
const elb = 'elasticloadbalancing'

describe.skipIf(why)(`a master's role, for the add-ons' controllers${why ? ` (${why})` : ''}`, () => {
  let account: Account
  let operator: Operator
  let call: AdminCall
  let master: InstanceFacts
  let worker: InstanceFacts
  let VpcId: string
  let subnet: string
  let owned: Record<string, string>
  let ofService: Record<string, string>
  let ofClaim: Record<string, string>

  /** The actions that IAM denies. moto does not implement all of them, so none is sent. */
  async function denied(service: string, actions: string, parameters = {}, caller = master) {
    const found: string[] = []
    for (const action of actions.split(/\s+/)) {
      const request = { service, action, region: account.region, parameters: new URLSearchParams(parameters) }
      if (!(await account.front.allows(caller.id, request))) found.push(action)
    }
    account.front.denied.length = 0
    return found
  }
  const inZone = () => ({ AvailabilityZone: worker.zone, Size: '4' })
  const newVolume = async (tags = ofClaim, by = call) =>
    textAt(await by('ec2', 'CreateVolume', { ...inZone(), ...taggedAs('volume', tags) }), 'volumeId')
  const tagging = (id: string, tags: Record<string, string>) => ({
    'ResourceId.1': id,
    ...tagParameters('Tag', tags),
  })

  beforeAllWithAccount(async (started, itsOperator) => {
    account = started
    operator = itsOperator
    const { operation } = operator
    await createCluster(operation, declared({ masterZones: 'us-east-1a', nodeCount: '1' }))
    await applyCluster(operation, name)
    const { instances } = await account.moto.facts()
    ;[master, worker] = ['master', 'node'].map((role) =>
      instances.find(({ tags }) => tags['holdfast/role'] === role),
    )
    const { region, endpoint } = account
    const limits = { timeoutMs: 60_000, retryMs: 60_000 }
    call = adminCall(awsClient({ region, endpoint, credentials: credentialsOf(master.id), ...limits }))
    // The cloud controller takes the cluster's ID and VPC from its own instance.
    const described = await account.call('ec2', 'DescribeInstances', { 'InstanceId.1': master.id })
    VpcId = textAt(described, 'reservationSet/item/instancesSet/item/vpcId')
    subnet = textAt(described, 'reservationSet/item/instancesSet/item/subnetId')
    const [key] = Object.keys(master.tags).filter((one) => one.startsWith('kubernetes.io/cluster/'))
    const id = key.split('/').at(-1)
    owned = { [key]: 'owned' }
    ofService = { ...owned, 'kubernetes.io/service-name': 'shop/web' }
    ofClaim = {
      ...owned,
      Name: `${id}-dynamic-pvc-1`,
      KubernetesCluster: id,
      CSIVolumeName: 'pvc-1',
      'ebs.csi.aws.com/cluster': 'true',
      'ebs.csi.aws.com/cluster-name': id,
      'kubernetes.io/created-for/pv/name': 'pvc-1',
      'kubernetes.io/created-for/pvc/name': 'data',
      'kubernetes.io/created-for/pvc/namespace': 'shop',
    }
  })

  test('allows what they read', async () => {
    const ofEc2 = `DescribeAvailabilityZones DescribeInstances DescribeInstanceTypes DescribeRouteTables
      DescribeSecurityGroups DescribeSubnets DescribeVolumes DescribeVolumesModifications DescribeVolumeStatus`
    const ofBalancing = `DescribeListeners DescribeLoadBalancerAttributes DescribeLoadBalancerPolicies
      DescribeLoadBalancers DescribeTargetGroupAttributes DescribeTargetGroups DescribeTargetHealth`

    expect([await denied('ec2', ofEc2), await denied(elb, ofBalancing)]).toEqual([[], []])
  })

  test('allows a classic load balancer and its security group', async () => {
    const group = { VpcId, GroupName: 'k8s-elb-a1', GroupDescription: 'For a Service' }
    const created = await call('ec2', 'CreateSecurityGroup', {
      ...group,
      ...taggedAs('security-group', owned),
    })
    const GroupId = textAt(created, 'groupId')
    const balancer = { Version: classic, LoadBalancerName: 'a1' }
    await call(elb, 'CreateLoadBalancer', {
      ...balancer,
      'Listeners.member.1.Protocol': 'tcp',
      'Listeners.member.1.LoadBalancerPort': '80',
      'Listeners.member.1.InstancePort': '30080',
      'Subnets.member.1': subnet,
      'SecurityGroups.member.1': GroupId,
      ...tagParameters('Tags.member', ofService),
    })
    await call('ec2', 'AuthorizeSecurityGroupIngress', {
      GroupId: worker.securityGroups[0],
      'IpPermissions.1.IpProtocol': '-1',
      'IpPermissions.1.Groups.1.GroupId': GroupId,
    })
    const changes = `ApplySecurityGroupsToLoadBalancer AttachLoadBalancerToSubnets ConfigureHealthCheck
      CreateLoadBalancerListeners CreateLoadBalancerPolicy DeleteLoadBalancer DeleteLoadBalancerListeners
      DeregisterInstancesFromLoadBalancer DetachLoadBalancerFromSubnets ModifyLoadBalancerAttributes
      RegisterInstancesWithLoadBalancer SetLoadBalancerPoliciesForBackendServer SetLoadBalancerPoliciesOfListener`
    const rules = 'AuthorizeSecurityGroupIngress RevokeSecurityGroupIngress'
    const annotated = { 'LoadBalancerNames.member.1': 'a1', ...tagParameters('Tags.member', { Team: 'a' }) }

    expect([
      ...(await denied(elb, changes, balancer)),
      ...(await denied(elb, 'AddTags', annotated)),
      ...(await denied('ec2', `${rules} DeleteSecurityGroup`, { GroupId })),
      ...(await denied('ec2', rules, { GroupId: worker.securityGroups[0] })),
      // If a Service gets another tag and this fails, its load balancer is no longer updated.
      ...(await denied('ec2', 'CreateTags', tagging(GroupId, { ...owned, Team: 'a' }))),
    ]).toEqual([])
  })

  test('allows a network load balancer', async () => {
    const tags = tagParameters('Tags.member', ofService)
    const create = async (what: string, parameters: object) =>
      textAt(
        await call(elb, `Create${what}`, { ...parameters, ...tags }),
        `Create${what}Result/${what}s/member/${what}Arn`,
      )
    const port = { Protocol: 'TCP', Port: '80' }
    const LoadBalancerArn = await create('LoadBalancer', {
      Name: 'a2',
      Type: 'network',
      'Subnets.member.1': subnet,
    })
    const TargetGroupArn = await create('TargetGroup', { Name: 'k8s-shop-web', VpcId, ...port })
    const ListenerArn = await create('Listener', {
      LoadBalancerArn,
      ...port,
      'DefaultActions.member.1.Type': 'forward',
      'DefaultActions.member.1.TargetGroupArn': TargetGroupArn,
    })
    const ofTargets =
      'RegisterTargets DeregisterTargets ModifyTargetGroup ModifyTargetGroupAttributes DeleteTargetGroup'

    expect([
      ...(await denied(elb, 'ModifyLoadBalancerAttributes SetSecurityGroups DeleteLoadBalancer', {
        LoadBalancerArn,
      })),
      ...(await denied(elb, ofTargets, { TargetGroupArn })),
      ...(await denied(elb, 'ModifyListener DeleteListener', { ListenerArn })),
    ]).toEqual([])
  })

  test("denies every change to the API's load balancer, also with the cluster's tag in the request", async () => {
    const { tags } = await account.moto.facts()
    const LoadBalancerArn = Object.keys(tags).find(
      (arn) => arn.includes(':loadbalancer/') && tags[arn]['holdfast/endpoint'],
    )
    const changes = 'AddTags CreateListener DeleteLoadBalancer SetSecurityGroups'

    expect(LoadBalancerArn).toBeDefined()
    expect(await denied(elb, changes, { LoadBalancerArn, ...tagParameters('Tags.member', owned) })).toEqual(
      changes.split(' '),
    )
  })

  test("allows a claim's volume to be attached, resized, cloned and tagged, but no other volume", async () => {
    const changes = async (VolumeId: string, caller = master) => [
      ...(await denied('ec2', 'AttachVolume DetachVolume', { VolumeId, InstanceId: worker.id }, caller)),
      ...(await denied('ec2', 'ModifyVolume DeleteVolume', { VolumeId }, caller)),
      ...(await denied(
        'ec2',
        'CopyVolumes',
        { SourceVolumeId: VolumeId, ...taggedAs('volume', ofClaim) },
        caller,
      )),
      // A VolumeAttributesClass with `iopsPerGB` sets this.
      ...(await denied(
        'ec2',
        'CreateTags',
        tagging(VolumeId, { 'ebs.csi.aws.com/IOPSPerGb': '50' }),
        caller,
      )),
    ]
    const ofEtcd = { 'holdfast/cluster': name, 'holdfast/etcd': 'main' }
    const [own, other] = [await newVolume(), await newVolume({ Team: 'b' }, account.call)]

    expect(await changes(own)).toEqual([])
    expect(await changes(other)).toHaveLength(6)
    expect(await changes(own, worker)).toHaveLength(6)
    expect(await denied('ec2', 'CreateTags', tagging(own, ofEtcd))).toEqual(['CreateTags'])
    await account.call('ec2', 'DeleteVolume', { VolumeId: other })
  })

  test("allows the driver's dry run for IOPS limits, but no real volume without the cluster's tag", async () => {
    const probe = { ...inZone(), ...taggedAs('volume', { CSIVolumeName: 'IopsLimitDryRun' }) }

    expect(await denied('ec2', 'CreateVolume', { ...probe, Iops: '2147483647', DryRun: 'true' })).toEqual([])
    expect(await denied('ec2', 'CreateVolume', { ...probe, Iops: '3000' })).toEqual(['CreateVolume'])
    expect(await denied('ec2', 'CreateVolume', probe)).toEqual(['CreateVolume'])
  })

  test("allows a volume from a snapshot with the cluster's tag only", async () => {
    const VolumeId = await newVolume()
    const restore = async (tags: Record<string, string>) => {
      const snapshot = await account.call('ec2', 'CreateSnapshot', {
        VolumeId,
        ...taggedAs('snapshot', tags),
      })
      const SnapshotId = textAt(snapshot, 'snapshotId')
      return denied('ec2', 'CreateVolume', { ...inZone(), SnapshotId, ...taggedAs('volume', ofClaim) })
    }

    expect([await restore(owned), await restore({ Team: 'b' })]).toEqual([[], ['CreateVolume']])
  })

  test('`delete cluster` removes all that they have created, also while the stack is being deleted', async () => {
    const left = async () => {
      const { volumes, securityGroups, tags } = await account.moto.facts()
      const listed = async (what: string, list: string, parameters = {}) =>
        elementsAt(
          await account.call(elb, `Describe${what}`, parameters),
          `Describe${what}Result/${list}/member`,
        )
      return [
        volumes,
        securityGroups.filter(({ id }) => Object.keys(owned).some((key) => tags[id][key])),
        await listed('LoadBalancers', 'LoadBalancers'),
        await listed('LoadBalancers', 'LoadBalancerDescriptions', { Version: classic }),
        // moto keeps a deleted stack's own target groups.
        (await listed('TargetGroups', 'TargetGroups')).filter((one) =>
          textAt(one, 'TargetGroupName').startsWith('k8s-'),
        ),
      ]
    }
    expect(await left()).not.toContainEqual([])
    const shared = await account.call('ec2', 'CreateVpc', { CidrBlock: '10.9.0.0/16' })
    const inShared = { VpcId: textAt(shared, 'vpc/vpcId') }
    const createMore = () =>
      Promise.all([
        newVolume(ofClaim, account.call),
        account.call('ec2', 'CreateSecurityGroup', {
          ...{ ...inShared, GroupName: 'k8s-elb-late', GroupDescription: 'For a Service' },
          ...taggedAs('security-group', owned),
        }),
        account.call(elb, 'CreateTargetGroup', {
          ...{ ...inShared, Name: 'k8s-shop-late', Protocol: 'TCP', Port: '80' },
          ...tagParameters('Tags.member', ofService),
        }),
      ])
    // The controllers run until their machines are gone. EC2 does not list the new volume at once.
    let late: Promise<unknown> | undefined
    account.front.fault = ({ action }) => {
      if (action === 'DeleteStack') late ??= createMore()
      return undefined
    }

    await deleteCluster({ ...operator.operation, deletesData: true }, name)

    expect(await late).toHaveLength(3)
    expect(await left()).toEqual([[], [], [], [], []])
  })
})
