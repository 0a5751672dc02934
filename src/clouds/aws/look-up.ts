import { elementsAt, textAt } from '../../aws/xml.ts'
import type { Problem } from '../../common/errors.ts'
import { andList } from '../../spec/nearest.ts'
import type { Declaration, InstanceGroupSpec } from '../../spec/types.ts'
import { type AwsApi, AwsRefusedError, filters, numbered, type Parameters } from './api.ts'
import {
  architectureIn,
  architectureOf,
  defaultMachineType,
  imageById,
  type MachineImage,
} from './defaults.ts'
import type { ExistingVpc } from './stack/template.ts'

/** What a declaration names and only AWS knows. */
export interface LookedUp {
  images: Record<string, MachineImage>
  vpc?: ExistingVpc
  /** Resources that are missing from the account or the region. */
  problems: Problem[]
}

const blocker = (path: string, message: string, remedy: string): Problem => ({
  severity: 'error',
  blocks: 'update',
  path,
  message,
  remedy,
})

/** Asks AWS for everything that would otherwise fail minutes later, in the middle of a deployment. */
export async function lookUp(api: AwsApi, declaration: Declaration): Promise<LookedUp> {
  const { cluster, groups } = declaration
  const named = cluster.spec.aws?.vpc
  const [zones, types, images, vpc] = await Promise.all([
    zoneProblems(api, cluster.spec.zones),
    typeProblems(api, groups),
    imagesOf(api, groups),
    named === undefined ? undefined : existingVpc(api, named),
  ])
  const missing = named !== undefined && !vpc
  return {
    images: images.found,
    ...(vpc ? { vpc } : {}),
    problems: [
      ...zones,
      ...types,
      ...images.problems,
      ...processorProblems(groups, images.found),
      ...(missing
        ? [
            blocker(
              'cluster.spec.aws.vpc',
              `there is no VPC ${named} in ${api.region}`,
              'Check its ID and region.',
            ),
          ]
        : []),
      ...(await groupProblems(api, groups, vpc)),
    ],
  }
}

async function zoneProblems(api: AwsApi, zones: readonly string[]): Promise<Problem[]> {
  const all = await api.all('ec2', 'DescribeAvailabilityZones', 'availabilityZoneInfo/item')
  const known = all.map((one) => textAt(one, 'zoneName'))
  return zones.flatMap((zone, index) =>
    known.includes(zone)
      ? []
      : [
          blocker(
            `cluster.spec.zones[${index}]`,
            `your account has no zone ${zone}`,
            `It has ${andList(known)}.`,
          ),
        ],
  )
}

async function typeProblems(api: AwsApi, groups: readonly InstanceGroupSpec[]): Promise<Problem[]> {
  const types = [...new Set(groups.map(({ spec }) => spec.machineType ?? defaultMachineType))]
  const wanted = { LocationType: 'availability-zone', ...filters({ 'instance-type': types }) }
  const all = await api.all('ec2', 'DescribeInstanceTypeOfferings', 'instanceTypeOfferingSet/item', wanted)
  const offered = new Set(all.map((one) => `${textAt(one, 'instanceType')} ${textAt(one, 'location')}`))
  return groups.flatMap(({ metadata, spec }, index) => {
    const type = spec.machineType ?? defaultMachineType
    const without = spec.zones.filter((zone) => !offered.has(`${type} ${zone}`))
    if (without.length === 0) return []
    const message = `${andList(without)} of group ${metadata.name} ${without.length === 1 ? 'has' : 'have'} no machines of type ${type}`
    return [
      blocker(
        `groups[${index}].spec.machineType`,
        message,
        'Use another type, such as t3.medium, or other zones.',
      ),
    ]
  })
}

async function imagesOf(
  api: AwsApi,
  groups: readonly InstanceGroupSpec[],
): Promise<{ found: Record<string, MachineImage>; problems: Problem[] }> {
  const found: Record<string, MachineImage> = {}
  const problems: Problem[] = []
  for (const image of new Set(groups.flatMap(({ spec }) => spec.image ?? []))) {
    const known = image.startsWith('ssm:') ? imageById(image) : await describeImage(api, image)
    if (known) {
      found[image] = known
      continue
    }
    const index = groups.findIndex(({ spec }) => spec.image === image)
    const message = `there is no image ${image} in ${api.region}`
    problems.push(blocker(`groups[${index}].spec.image`, message, 'Check its name, owner and region.'))
  }
  return { found, problems }
}

const processorProblems = (groups: readonly InstanceGroupSpec[], images: LookedUp['images']): Problem[] =>
  groups.flatMap(({ spec: { image = '', machineType = defaultMachineType } }, index) => {
    const [has, needs] = [images[image]?.architecture, architectureOf(machineType)]
    if (has === undefined || has === needs) return []
    const message = `the image ${image} is for ${has}, but machines of type ${machineType} are ${needs}`
    return [blocker(`groups[${index}].spec.image`, message, `Use an image for ${needs}, or leave it out.`)]
  })

/** `ami-…`, or `OWNER/NAME`, of which the newest is taken. */
async function describeImage(api: AwsApi, image: string): Promise<MachineImage | undefined> {
  const [owner = '', ...name] = image.split('/')
  const wanted: Parameters = image.startsWith('ami-')
    ? { 'ImageId.1': image }
    : { 'Owner.1': owner, ...filters({ name: name.join('/') }) }
  const all = await api
    .all('ec2', 'DescribeImages', 'imagesSet/item', wanted)
    .catch((error: unknown) => orNothing(error, /^InvalidAMIID/))
  const [newest] = all.toSorted((a, b) => textAt(b, 'creationDate').localeCompare(textAt(a, 'creationDate')))
  return (
    newest && {
      id: textAt(newest, 'imageId'),
      rootDevice: textAt(newest, 'rootDeviceName'),
      architecture: architectureIn(textAt(newest, 'architecture')),
    }
  )
}

async function existingVpc(api: AwsApi, id: string): Promise<ExistingVpc | undefined> {
  const [vpc] = await api
    .all('ec2', 'DescribeVpcs', 'vpcSet/item', numbered('VpcId', [id]))
    .catch((error: unknown) => orNothing(error, /^InvalidVpcID/))
  if (!vpc) return undefined
  const within = filters({ 'vpc-id': id })
  const [subnets, tables] = await Promise.all([
    api.all('ec2', 'DescribeSubnets', 'subnetSet/item', within),
    api.all('ec2', 'DescribeRouteTables', 'routeTableSet/item', within),
  ])
  const associations = (table: (typeof tables)[number]) => elementsAt(table, 'associationSet/item')
  const main = tables.find((table) => associations(table).some((one) => textAt(one, 'main') === 'true'))
  const isPublic = (subnet: string): boolean => {
    const own = tables.find((table) => associations(table).some((one) => textAt(one, 'subnetId') === subnet))
    const table = own ?? main
    return (
      table !== undefined &&
      elementsAt(table, 'routeSet/item').some((route) => textAt(route, 'gatewayId').startsWith('igw-'))
    )
  }
  return {
    id,
    cidr: textAt(vpc, 'cidrBlock'),
    subnets: subnets.map((subnet) => ({
      id: textAt(subnet, 'subnetId'),
      zone: textAt(subnet, 'availabilityZone'),
      isPublic: isPublic(textAt(subnet, 'subnetId')),
    })),
  }
}

/** Security groups must exist and belong to the machines' VPC. */
async function groupProblems(
  api: AwsApi,
  groups: readonly InstanceGroupSpec[],
  vpc: ExistingVpc | undefined,
): Promise<Problem[]> {
  const ids = [...new Set(groups.flatMap(({ spec }) => spec.securityGroups))].filter((id) =>
    id.startsWith('sg-'),
  )
  if (ids.length === 0 || !vpc) return []
  const all = await api.all(
    'ec2',
    'DescribeSecurityGroups',
    'securityGroupInfo/item',
    filters({ 'group-id': ids }),
  )
  const homes = new Map(all.map((one) => [textAt(one, 'groupId'), textAt(one, 'vpcId')]))
  return ids
    .filter((id) => homes.get(id) !== vpc.id)
    .map((id) => {
      const home = homes.get(id)
      const index = groups.findIndex(({ spec }) => spec.securityGroups.includes(id))
      const message = home
        ? `${id} belongs to ${home}, not to ${vpc.id}`
        : `there is no security group ${id} in ${api.region}`
      return blocker(`groups[${index}].spec.securityGroups`, message, `Use security groups of ${vpc.id}.`)
    })
}

function orNothing(error: unknown, reason: RegExp): [] {
  if (error instanceof AwsRefusedError && reason.test(error.reason)) return []
  throw error
}
