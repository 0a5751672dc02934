import { elementsAt, textAt, type Xml } from '../../../base/aws/xml.ts'
import { blocker, type Problem, warning } from '../../../base/errors.ts'
import { hasBastion } from '../../../spec/aws.ts'
import { andList } from '../../../spec/nearest.ts'
import type { ClusterSpec, Declaration, InstanceGroupSpec } from '../../../spec/types.ts'
import { type AwsApi, filters, numbered, orNothing, tagsOf } from '../api.ts'
import { defaultNetwork } from '../defaults.ts'
import { volumesOf } from '../observe.ts'
import { kubernetesClusterTag, ownerOf } from '../spec/tags.ts'
import type { ExistingVpc } from '../stack/template.ts'
import { overlapProblems, type VpcRanges } from './ranges.ts'

type Subnet = ExistingVpc['subnets'][number]
type TaggedVpc = Omit<ExistingVpc, 'subnets'> & {
  subnets: (Subnet & { tags: Record<string, string> })[]
  ranges: VpcRanges
}

/**
 * The VPC that a spec references, with the subnets that the cluster may use.
 * @param inUse subnets of the deployed load balancers
 */
export async function lookUpNetwork(
  api: AwsApi,
  { cluster, groups }: Declaration,
  inUse: readonly string[],
  isDeployed = false,
): Promise<{ vpc?: ExistingVpc; problems: Problem[] }> {
  const id = cluster.spec.aws?.vpc
  const own = {
    name: "the cluster's VPC",
    cidrs: [cluster.spec.networking.machineCidr ?? defaultNetwork],
    routes: [],
  }
  if (id === undefined) return { problems: await rangeProblems(api, cluster, own, isDeployed) }
  const found = await describeVpc(api, id)
  if (!found)
    return {
      problems: [
        blocker('cluster.spec.aws.vpc', `VPC ${id} not found in ${api.region}`, 'Check its ID and region.'),
      ],
    }
  // AWS lists subnets in any order, and a load balancer cannot move within a zone.
  const rank = (subnet: Subnet): number => (inUse.includes(subnet.id) ? 0 : 1)
  const { subnets, problems } = chooseSubnets(cluster.spec, {
    ...found,
    subnets: found.subnets.toSorted((a, b) => rank(a) - rank(b)),
  })
  const moved = found.subnets
    .filter((one) => inUse.includes(one.id) && !subnets.some((other) => other.id === one.id))
    .filter(({ zone, isPublic }) =>
      subnets.some((other) => other.zone === zone && other.isPublic === isPublic),
    )
    .map((one) =>
      blocker(
        'cluster.spec.aws.subnets',
        `the load balancer cannot move out of ${one.id}`,
        `Specify that subnet for ${one.zone}.`,
      ),
    )
  return {
    vpc: { ...found, subnets },
    problems: [
      ...problems,
      ...moved,
      ...(isDeployed ? [] : machineRangeProblems(cluster, found)),
      ...(await rangeProblems(api, cluster, found.ranges, isDeployed)),
      ...tagProblems(cluster, found, api.region),
      ...(await securityGroupProblems(api, groups, id)),
    ],
  }
}

function machineRangeProblems({ spec }: ClusterSpec, { id, cidr }: TaggedVpc): Problem[] {
  const { machineCidr = cidr } = spec.networking
  if (machineCidr === cidr) return []
  const message = `${id} has the CIDR ${cidr}, not ${machineCidr}`
  return [blocker('cluster.spec.networking.machineCidr', message, `Use ${cidr}, or omit the field.`)]
}

/** A cluster without a stack still counts as created if its volumes remain. A CDK app checks its own CIDRs. */
async function rangeProblems(
  api: AwsApi,
  cluster: ClusterSpec,
  vpc: VpcRanges,
  isDeployed: boolean,
): Promise<Problem[]> {
  if (cluster.spec.aws?.stack || overlapProblems(cluster.spec, vpc, isDeployed).length === 0) return []
  return overlapProblems(cluster.spec, vpc, isDeployed || (await volumesOf(api, ownerOf(cluster))).length > 0)
}

/** The cloud controller does not place load balancers in subnets that are tagged only for other clusters. Pure. */
function tagProblems(cluster: ClusterSpec, { subnets }: TaggedVpc, region: string): Problem[] {
  const own = kubernetesClusterTag(ownerOf(cluster))
  const isAvoided = ({ tags }: TaggedVpc['subnets'][number]): boolean =>
    tags[own] === undefined && Object.keys(tags).some((key) => key.startsWith('kubernetes.io/cluster/'))
  const avoided = subnets.filter((one) => isAvoided(one)).map(({ id }) => id)
  const zonesServed = subnets.filter((one) => one.isPublic && !isAvoided(one)).map(({ zone }) => zone)
  if (
    !cluster.spec.addons.loadBalancer ||
    avoided.length === 0 ||
    cluster.spec.zones.every((zone) => zonesServed.includes(zone))
  )
    return []
  const remedy = `If they should, run \`aws ec2 create-tags --region ${region} --resources ${avoided.join(' ')} --tags Key=${own},Value=shared\`.`
  const message = `Service load balancers will not use ${andList(avoided)}, which are tagged for other clusters`
  return [warning('cluster.spec.aws.vpc', message, remedy)]
}

/** Subnets listed in the spec override those inferred from the route tables. Pure. */
function chooseSubnets(
  spec: ClusterSpec['spec'],
  vpc: ExistingVpc,
): { subnets: Subnet[]; problems: Problem[] } {
  const { zones, topology, aws = {} } = spec
  const problems: Problem[] = []
  const choose = (field: 'subnets' | 'utilitySubnets', isPublic: boolean): Subnet[] => {
    const path = `cluster.spec.aws.${field}`
    const named = aws[field] ?? []
    const chosen = vpc.subnets.filter((one) =>
      named.length > 0 ? named.includes(one.id) : one.isPublic === isPublic,
    )
    const unknown = named.filter((id) => !chosen.some((one) => one.id === id))
    const count = (zone: string): number => chosen.filter((one) => one.zone === zone).length
    const without = zones.filter((zone) => count(zone) === 0)
    const twice = named.length > 0 ? zones.filter((zone) => count(zone) > 1) : []
    const closed = field === 'utilitySubnets' ? chosen.find((one) => !one.isPublic) : undefined
    const kind = named.length > 0 ? 'listed' : isPublic ? 'public' : 'private'
    if (unknown.length > 0)
      problems.push(blocker(path, `${vpc.id} has no subnet ${andList(unknown)}`, 'Check the IDs.'))
    else if (without.length > 0)
      problems.push(
        blocker(
          path,
          `${vpc.id} has no ${kind} subnet in ${andList(without)}`,
          'Add one for each zone, or use other zones.',
        ),
      )
    if (twice.length > 0)
      problems.push(blocker(path, `several subnets are in ${andList(twice)}`, 'Specify one per zone.'))
    if (closed)
      problems.push(blocker(path, `${closed.id} has no route to an internet gateway`, 'Use public subnets.'))
    return chosen.map((one) => ({ ...one, isPublic }))
  }
  const ofMachines = choose('subnets', topology === 'public')
  const needsPublic = (aws.apiAccess ?? []).length > 0 || hasBastion(spec)
  const subnets =
    topology === 'private' && needsPublic ? [...ofMachines, ...choose('utilitySubnets', true)] : ofMachines
  return { subnets, problems }
}

async function describeVpc(api: AwsApi, id: string): Promise<TaggedVpc | undefined> {
  const [vpc] = await api
    .all('ec2', 'DescribeVpcs', 'vpcSet/item', numbered('VpcId', [id]))
    .catch((error: unknown) => orNothing(error, /^InvalidVpcID/))
  if (!vpc) return undefined
  const within = filters({ 'vpc-id': id })
  const [subnets, tables] = await Promise.all([
    api.all('ec2', 'DescribeSubnets', 'subnetSet/item', within),
    api.all('ec2', 'DescribeRouteTables', 'routeTableSet/item', within),
  ])
  const associations = (table: Xml) => elementsAt(table, 'associationSet/item')
  const main = tables.find((table) => associations(table).some((one) => textAt(one, 'main') === 'true'))
  const isPublic = (subnet: string): boolean => {
    const own = tables.find((table) => associations(table).some((one) => textAt(one, 'subnetId') === subnet))
    const table = own ?? main
    return (
      table !== undefined &&
      elementsAt(table, 'routeSet/item').some((route) => textAt(route, 'gatewayId').startsWith('igw-'))
    )
  }
  const cidr = textAt(vpc, 'cidrBlock')
  const secondary = elementsAt(vpc, 'cidrBlockAssociationSet/item')
    .filter((one) => textAt(one, 'cidrBlockState/state').startsWith('associat'))
    .map((one) => textAt(one, 'cidrBlock'))
  const routes = tables
    .flatMap((table) => elementsAt(table, 'routeSet/item'))
    .filter((route) => textAt(route, 'gatewayId') !== 'local')
    .map((route) => textAt(route, 'destinationCidrBlock'))
  return {
    id,
    cidr,
    ranges: { name: id, cidrs: [cidr, ...secondary], routes },
    subnets: subnets.map((subnet) => ({
      id: textAt(subnet, 'subnetId'),
      zone: textAt(subnet, 'availabilityZone'),
      isPublic: isPublic(textAt(subnet, 'subnetId')),
      tags: tagsOf(subnet),
    })),
  }
}

/** Security groups must exist and belong to the machines' VPC. */
async function securityGroupProblems(
  api: AwsApi,
  groups: readonly InstanceGroupSpec[],
  vpc: string,
): Promise<Problem[]> {
  const ids = [...new Set(groups.flatMap(({ spec }) => spec.securityGroups))].filter((id) =>
    id.startsWith('sg-'),
  )
  if (ids.length === 0) return []
  const all = await api.all(
    'ec2',
    'DescribeSecurityGroups',
    'securityGroupInfo/item',
    filters({ 'group-id': ids }),
  )
  const homes = new Map(all.map((one) => [textAt(one, 'groupId'), textAt(one, 'vpcId')]))
  return ids
    .filter((id) => homes.get(id) !== vpc)
    .map((id) => {
      const home = homes.get(id)
      const index = groups.findIndex(({ spec }) => spec.securityGroups.includes(id))
      const message = home
        ? `${id} belongs to ${home}, not to ${vpc}`
        : `security group ${id} not found in ${api.region}`
      return blocker(`groups[${index}].spec.securityGroups`, message, `Use security groups in ${vpc}.`)
    })
}
