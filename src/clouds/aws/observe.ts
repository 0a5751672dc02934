import { elementsAt, textAt, type Xml } from '../../base/aws/xml.ts'
import type { Inventory, Machine, ObservedGroup, Volume } from '../../core/inventory.ts'
import type { UserData } from '../../core/user-data.ts'
import type { ClusterSpec, Role } from '../../spec/types.ts'
import { type AwsApi, describeInstances, filters, machineOf, tagsOf, volumeOf } from './api.ts'
import { balancersOf, endpointAmong } from './balancers.ts'
import { launchTemplateOf, rebalances, scalingGroups, zonesOfGroup } from './groups.ts'
import {
  isCreatedByKubernetes,
  isOwnedBy,
  kubernetesClusterTag,
  type Owner,
  ownerOf,
  tags,
} from './spec/tags.ts'
import { readUserData } from './user-data.ts'

/** Set by the EBS CSI driver. */
const claimTags = {
  namespace: 'kubernetes.io/created-for/pvc/namespace',
  name: 'kubernetes.io/created-for/pvc/name',
}

const autoscalerTag = 'k8s.io/cluster-autoscaler/enabled'

/** A cluster's resources in EC2 and related services, found by their tags. */
export async function observeCluster(api: AwsApi, cluster: ClusterSpec): Promise<Inventory> {
  const owner = ownerOf(cluster)
  const { spec } = cluster
  const [{ network, balancers }, { groups, userDataOf, otherImages }, machines, volumes, claims] =
    await Promise.all([
      networkOf(api, owner, spec.aws?.vpc),
      groupsOf(api, owner),
      machinesOf(api, owner),
      volumesOf(api, owner),
      claimsOf(api, owner),
    ])
  const endpoint = endpointAmong(balancers)
  const dnsName = certifiedRecord(owner, balancers.find((one) => one.tags[tags.record])?.tags[tags.record], [
    ...userDataOf.values(),
  ])
  const services = balancers.flatMap(({ id, service }) => (service ? [{ id, service }] : []))
  // An existing VPC does not mean that the cluster was created, so its CIDRs may still change.
  const hasNetwork = !spec.aws?.vpc || [balancers, groups, machines, volumes].some(({ length }) => length > 0)
  return {
    ...(network && hasNetwork ? { network } : {}),
    ...(endpoint ? { endpoint: { ...endpoint, port: spec.api.port, ...(dnsName ? { dnsName } : {}) } } : {}),
    groups,
    machines: machines.map((machine) => {
      const userData = userDataOf.get(machine.id)
      return userData ? { ...machine, userData } : machine
    }),
    ...(Object.keys(otherImages).length > 0 ? { otherImages } : {}),
    volumes,
    ...(claims.length > 0 ? { claims } : {}),
    ...(services.length > 0 ? { services } : {}),
  }
}

/** The cluster's Route 53 record, once it is in every master's certificate. api.NAME always is. */
function certifiedRecord(
  { cluster }: Owner,
  name: string | undefined,
  machines: readonly UserData[],
): string | undefined {
  if (name === undefined || name === `api.${cluster}`) return name
  return machines.every(({ role, settings }) => role !== 'master' || settings?.apiNames?.includes(name))
    ? name
    : undefined
}

/** The VPC that was created for this cluster. */
export async function ownNetwork(api: AwsApi, owner: Owner): Promise<Xml | undefined> {
  const all = await api.all('ec2', 'DescribeVpcs', 'vpcSet/item', filters(ofCluster(owner)))
  return all.find((one) => isOwnedBy(owner, tagsOf(one)))
}

const ofCluster = ({ cluster }: Owner): Record<string, string> => ({ [`tag:${tags.cluster}`]: cluster })

/** The cluster's VPC and load balancers. */
async function networkOf(api: AwsApi, owner: Owner, existing: string | undefined) {
  const [vpc] = existing
    ? await api.all('ec2', 'DescribeVpcs', 'vpcSet/item', filters({ 'vpc-id': existing }))
    : [await ownNetwork(api, owner)]
  const [cidr, device] = vpc ? [textAt(vpc, 'cidrBlock'), textAt(vpc, 'vpcId')] : []
  return {
    network: cidr && device ? { cidr, gateway: cidr.replace(/\d+\/\d+$/, '1'), device } : undefined,
    balancers: await balancersOf(api, owner, existing ? undefined : device),
  }
}

/** The contents of a launch template version. */
interface Launch {
  userData: UserData
  imageId: string
}

/** The groups, and the settings that each machine was created with. */
async function groupsOf(
  api: AwsApi,
  owner: Owner,
): Promise<
  { groups: ObservedGroup[]; userDataOf: Map<string, UserData> } & Required<Pick<Inventory, 'otherImages'>>
> {
  const all = await scalingGroups(api, owner)
  const userDataOf = new Map<string, UserData>()
  const otherImages: Inventory['otherImages'] = {}
  const groups = await Promise.all(
    // The bastion belongs to no instance group.
    all
      .filter((one) => tagsOf(one)[tags.group] !== undefined)
      .map(async (one): Promise<ObservedGroup> => {
        const given = tagsOf(one)
        // An interrupted command may have lowered the minimum without removing a machine.
        const size = Number(textAt(one, given[autoscalerTag] ? 'MinSize' : 'DesiredCapacity'))
        const machines = elementsAt(one, 'Instances/member')
        const [versions, trouble] = await Promise.all([
          launchesByVersion(api, launchTemplateOf(one).id),
          machines.length < size ? troubleOf(api, textAt(one, 'AutoScalingGroupName')) : undefined,
        ])
        const next = versions.get(launchTemplateOf(one).version)
        for (const machine of machines) {
          const id = textAt(machine, 'InstanceId')
          const known = versions.get(textAt(machine, 'LaunchTemplate/Version'))
          if (known) userDataOf.set(id, known.userData)
          if (known && next && known.imageId !== next.imageId)
            otherImages[id] = { had: known.imageId, gets: next.imageId }
        }
        return {
          name: given[tags.group] ?? '',
          role: given[tags.role] as Role,
          zones: zonesOfGroup(one),
          ...(given[tags.role] === 'node' ? { rebalances: rebalances(one) } : {}),
          size,
          ...(next ? { userData: next.userData } : {}),
          ...(trouble ? { trouble } : {}),
        }
      }),
  )
  return { groups, userDataOf, otherImages }
}

async function launchesByVersion(api: AwsApi, templateId: string): Promise<Map<string, Launch>> {
  const path = 'launchTemplateVersionSet/item'
  const all = await api.all('ec2', 'DescribeLaunchTemplateVersions', path, { LaunchTemplateId: templateId })
  return new Map(
    all.flatMap((one) => {
      const script = Buffer.from(textAt(one, 'launchTemplateData/userData'), 'base64').toString()
      const userData = readUserData(script)
      const imageId = textAt(one, 'launchTemplateData/imageId')
      return userData ? [[textAt(one, 'versionNumber'), { userData, imageId }]] : []
    }),
  )
}

/** Why the last launch failed, such as insufficient capacity, an account quota or an unknown image. */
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

async function machinesOf(api: AwsApi, owner: Owner): Promise<Machine[]> {
  const all = await describeInstances(
    api,
    filters({
      ...ofCluster(owner),
      'tag-key': tags.group,
      'instance-state-name': ['pending', 'running', 'stopping', 'stopped', 'shutting-down'],
    }),
  )
  return all.filter((one) => isOwnedBy(owner, tagsOf(one))).map(machineOf)
}

export async function volumesOf(api: AwsApi, owner: Owner): Promise<Volume[]> {
  const wanted = filters({ ...ofCluster(owner), 'tag-key': tags.etcd })
  const all = await api.all('ec2', 'DescribeVolumes', 'volumeSet/item', wanted)
  return all.filter((one) => isThere(one) && isOwnedBy(owner, tagsOf(one))).map(volumeOf)
}

/** Volumes that the EBS CSI driver created. */
async function claimsOf(api: AwsApi, owner: Owner): Promise<NonNullable<Inventory['claims']>> {
  const wanted = filters({ 'tag-key': kubernetesClusterTag(owner) })
  const all = await api.all('ec2', 'DescribeVolumes', 'volumeSet/item', wanted)
  return all.filter(isThere).flatMap((one) => {
    const given = tagsOf(one)
    const [namespace, name] = [given[claimTags.namespace], given[claimTags.name]]
    return namespace && name && isCreatedByKubernetes(owner, given, false)
      ? [{ id: textAt(one, 'volumeId'), namespace, name, zone: textAt(one, 'availabilityZone') }]
      : []
  })
}

const isThere = (volume: Xml): boolean => !/^delet/.test(textAt(volume, 'status'))
