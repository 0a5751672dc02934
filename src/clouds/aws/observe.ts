import { elementsAt, textAt, type Xml } from '../../aws/xml.ts'
import type { ClusterSpec, EtcdName, Role } from '../../spec/types.ts'
import type { Inventory, Machine, ObservedGroup, UserData, Volume } from '../cloud.ts'
import { type AwsApi, filters, tagsOf } from './api.ts'
import { balancersOf, endpointAmong } from './balancers.ts'
import { madeFor, tags } from './tags.ts'
import { readUserData } from './user-data.ts'

/** Tags of the EBS CSI driver. */
const claimTags = {
  namespace: 'kubernetes.io/created-for/pvc/namespace',
  name: 'kubernetes.io/created-for/pvc/name',
}

/** A cluster's resources in EC2 and related services, found by their tags. */
export async function observeCluster(api: AwsApi, { metadata, spec }: ClusterSpec): Promise<Inventory> {
  const cluster = metadata.name
  const [network, balancers, { groups, told }, machines, volumes, claims] = await Promise.all([
    networkOf(api, cluster, spec.aws?.vpc),
    balancersOf(api, cluster),
    groupsOf(api, cluster),
    machinesOf(api, cluster),
    volumesOf(api, cluster),
    claimsOf(api, cluster),
  ])
  const endpoint = endpointAmong(balancers)
  const services = balancers.flatMap(({ id, service }) => (service ? [{ id, service }] : []))
  return {
    ...(network ? { network } : {}),
    ...(endpoint ? { endpoint: { ...endpoint, port: spec.api.port } } : {}),
    groups,
    machines: machines.map((machine) => {
      const userData = told.get(machine.id)
      return userData ? { ...machine, userData } : machine
    }),
    volumes,
    ...(claims.length > 0 ? { claims } : {}),
    ...(services.length > 0 ? { services } : {}),
  }
}

async function networkOf(api: AwsApi, cluster: string, existing?: string): Promise<Inventory['network']> {
  const wanted = existing ? { 'vpc-id': existing } : { [`tag:${tags.cluster}`]: cluster }
  const [vpc] = await api.all('ec2', 'DescribeVpcs', 'vpcSet/item', filters(wanted))
  if (!vpc) return undefined
  const cidr = textAt(vpc, 'cidrBlock')
  return { cidr, gateway: cidr.replace(/\d+\/\d+$/, '1'), device: textAt(vpc, 'vpcId') }
}

/** The groups, and the settings that each machine was created with. */
async function groupsOf(
  api: AwsApi,
  cluster: string,
): Promise<{ groups: ObservedGroup[]; told: Map<string, UserData> }> {
  const wanted = {
    'Filters.member.1.Name': `tag:${tags.cluster}`,
    'Filters.member.1.Values.member.1': cluster,
  }
  const all = await api.all('autoscaling', 'DescribeAutoScalingGroups', 'AutoScalingGroups/member', wanted)
  const told = new Map<string, UserData>()
  const groups = await Promise.all(
    // The bastion belongs to no instance group.
    all
      .filter((one) => tagsOf(one)[tags.group] !== undefined)
      .map(async (one): Promise<ObservedGroup> => {
        const given = tagsOf(one)
        const size = Number(textAt(one, 'MinSize'))
        const machines = elementsAt(one, 'Instances/member')
        const [versions, trouble] = await Promise.all([
          userDataByVersion(api, textAt(one, 'LaunchTemplate/LaunchTemplateId')),
          machines.length < size ? troubleOf(api, textAt(one, 'AutoScalingGroupName')) : undefined,
        ])
        for (const machine of machines) {
          const known = versions.get(textAt(machine, 'LaunchTemplate/Version'))
          if (known) told.set(textAt(machine, 'InstanceId'), known)
        }
        const next = versions.get(textAt(one, 'LaunchTemplate/Version'))
        return {
          name: given[tags.group] ?? '',
          role: given[tags.role] as Role,
          zones: elementsAt(one, 'AvailabilityZones/member')
            .map(({ text }) => text)
            .sort(),
          size,
          ...(next ? { userData: next } : {}),
          ...(trouble ? { trouble } : {}),
        }
      }),
  )
  return { groups, told }
}

async function userDataByVersion(api: AwsApi, templateId: string): Promise<Map<string, UserData>> {
  const path = 'launchTemplateVersionSet/item'
  const all = await api.all('ec2', 'DescribeLaunchTemplateVersions', path, { LaunchTemplateId: templateId })
  return new Map(
    all.flatMap((one) => {
      const script = Buffer.from(textAt(one, 'launchTemplateData/userData'), 'base64').toString()
      const userData = readUserData(script)
      return userData ? [[textAt(one, 'versionNumber'), userData]] : []
    }),
  )
}

/** Why the last machine was not started: no capacity, a limit of the account, an unknown image. */
async function troubleOf(api: AwsApi, name: string): Promise<string | undefined> {
  const answer = await api.call('autoscaling', 'DescribeScalingActivities', {
    AutoScalingGroupName: name,
    MaxRecords: '1',
  })
  const [last] = elementsAt(answer, 'Activities/member')
  return last && /Failed|Cancelled/.test(textAt(last, 'StatusCode'))
    ? textAt(last, 'StatusMessage')
    : undefined
}

async function machinesOf(api: AwsApi, cluster: string): Promise<Machine[]> {
  const all = await api.all(
    'ec2',
    'DescribeInstances',
    'reservationSet/item/instancesSet/item',
    filters({
      [`tag:${tags.cluster}`]: cluster,
      'tag-key': tags.group,
      'instance-state-name': ['pending', 'running', 'stopping', 'stopped', 'shutting-down'],
    }),
  )
  return all.map((one) => {
    const given = tagsOf(one)
    const state = textAt(one, 'instanceState/name')
    return {
      id: textAt(one, 'instanceId'),
      group: given[tags.group] ?? '',
      role: given[tags.role] as Role,
      zone: textAt(one, 'placement/availabilityZone'),
      address: textAt(one, 'privateIpAddress'),
      state: state === 'pending' ? 'starting' : state === 'running' ? 'running' : 'stopped',
      bootedAt: textAt(one, 'launchTime'),
    }
  })
}

async function volumesOf(api: AwsApi, cluster: string): Promise<Volume[]> {
  const wanted = filters({ [`tag:${tags.cluster}`]: cluster, 'tag-key': tags.etcd })
  const all = await api.all('ec2', 'DescribeVolumes', 'volumeSet/item', wanted)
  return all.filter(isThere).map((one) => {
    const given = tagsOf(one)
    const [attachment] = elementsAt(one, 'attachmentSet/item')
    return {
      id: textAt(one, 'volumeId'),
      seat: given[tags.seat] ?? '',
      etcd: given[tags.etcd] as EtcdName,
      zone: textAt(one, 'availabilityZone'),
      sizeGib: Number(textAt(one, 'size')),
      ...(attachment ? { attachedTo: textAt(attachment, 'instanceId') } : {}),
    }
  })
}

/** Volumes that the EBS CSI driver created. */
async function claimsOf(api: AwsApi, cluster: string): Promise<NonNullable<Inventory['claims']>> {
  const wanted = filters({ 'tag-key': madeFor(cluster) })
  const all = await api.all('ec2', 'DescribeVolumes', 'volumeSet/item', wanted)
  return all.filter(isThere).flatMap((one) => {
    const given = tagsOf(one)
    const [namespace, name] = [given[claimTags.namespace], given[claimTags.name]]
    return namespace && name ? [{ id: textAt(one, 'volumeId'), namespace, name }] : []
  })
}

const isThere = (volume: Xml): boolean => !/^delet/.test(textAt(volume, 'status'))
