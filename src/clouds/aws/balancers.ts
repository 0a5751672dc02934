import { elementsAt, textAt, type Xml } from '../../base/aws/xml.ts'
import type { EndpointTarget, Inventory } from '../../core/inventory.ts'
import { type AwsApi, AwsRefusedError, classic, numbered, tagsOf } from './api.ts'
import { isCreatedByKubernetes, isOwnedBy, type Owner, tags } from './spec/tags.ts'

/** AWS describes the tags of at most this many resources per call. */
const maxResourcesPerCall = 20
const serviceTag = 'kubernetes.io/service-name'
const attempts = 3

interface Balancer {
  /** An ARN, or the name of a classic load balancer. */
  id: string
  /** Lowercased. AWS preserves uppercase letters, which kubeadm rejects and URLs normalize. */
  address: string
  tags: Record<string, string>
  /** Subnet IDs by zone. */
  subnets: ReadonlyMap<string, string>
  /** `NAMESPACE/NAME` of the Service that it was created for. */
  service?: string
}

/** Classic and current load balancers, whose responses use different field names. */
const current = {
  version: {},
  list: 'LoadBalancers',
  id: 'LoadBalancerArn',
  vpc: 'VpcId',
  requestField: 'ResourceArns.member',
  responseField: 'ResourceArn',
}
const classicGeneration = {
  version: { Version: classic },
  list: 'LoadBalancerDescriptions',
  id: 'LoadBalancerName',
  vpc: 'VPCId',
  requestField: 'LoadBalancerNames.member',
  responseField: 'LoadBalancerName',
}
type Generation = typeof current

interface Tagged {
  id: string
  xml: Xml
  tags: Record<string, string>
}

/**
 * Load balancers of the cluster and its Services. AWS cannot filter them by tag, so all are listed.
 * @param ownVpc the VPC that was created for this cluster
 */
export async function balancersOf(api: AwsApi, owner: Owner, ownVpc?: string): Promise<Balancer[]> {
  const found = await Promise.all(
    [current, classicGeneration].map(async (generation) => {
      const list = () =>
        api.all(
          'elasticloadbalancing',
          'DescribeLoadBalancers',
          `${generation.list}/member`,
          generation.version,
        )
      return (await withTags(api, generation, list)).flatMap(({ id, xml, tags: given }): Balancer[] => {
        const zones = elementsAt(xml, 'AvailabilityZones/member')
        const subnets = new Map(zones.map((one) => [textAt(one, 'ZoneName'), textAt(one, 'SubnetId')]))
        const balancer = { id, subnets, address: textAt(xml, 'DNSName').toLowerCase(), tags: given }
        if (isOwnedBy(owner, given)) return [balancer]
        const service = given[serviceTag]
        return service && isCreatedByKubernetes(owner, given, textAt(xml, generation.vpc) === ownVpc)
          ? [{ ...balancer, service }]
          : []
      })
    }),
  )
  return found.flat()
}

/** The machines' subnet in each zone. The internal load balancer uses the same ones, whoever created the VPC. */
export const machineSubnets = async (api: AwsApi, owner: Owner): Promise<Balancer['subnets']> =>
  (await balancersOf(api, owner)).find((one) => one.tags[tags.endpoint] === 'internal')?.subnets ?? new Map()

/** The target groups that Kubernetes created. They outlive their load balancer. */
export async function targetGroupsOfServices(
  api: AwsApi,
  owner: Owner,
  ownVpc: string | undefined,
): Promise<string[]> {
  const list = () => api.all('elasticloadbalancing', 'DescribeTargetGroups', 'TargetGroups/member')
  const all = await withTags(api, { ...current, id: 'TargetGroupArn' }, list)
  return all
    .filter(({ xml, tags: given }) => isCreatedByKubernetes(owner, given, textAt(xml, 'VpcId') === ownVpc))
    .map(({ id }) => id)
}

/** Retries, because DescribeTags fails for the whole batch if one resource was deleted after it was listed. */
async function withTags(
  api: AwsApi,
  { version, id, requestField, responseField }: Generation,
  list: () => Promise<Xml[]>,
): Promise<Tagged[]> {
  for (let attempt = 1; ; attempt++) {
    const all = (await list()).map((xml) => ({ xml, id: textAt(xml, id) }))
    try {
      const described: Xml[] = []
      for (let from = 0; from < all.length; from += maxResourcesPerCall) {
        const asked = numbered(
          requestField,
          all.slice(from, from + maxResourcesPerCall).map((one) => one.id),
        )
        described.push(
          ...(await api.all('elasticloadbalancing', 'DescribeTags', 'TagDescriptions/member', {
            ...version,
            ...asked,
          })),
        )
      }
      const tagsById = new Map(described.map((one) => [textAt(one, responseField), tagsOf(one)]))
      return all.map((one) => ({ ...one, tags: tagsById.get(one.id) ?? {} }))
    } catch (error) {
      if (!(error instanceof AwsRefusedError && error.reason.endsWith('NotFound')) || attempt === attempts)
        throw error
    }
  }
}

/** Prefers the public load balancer, since the user has specified which addresses may reach it. */
export function endpointAmong(
  balancers: readonly Balancer[],
): Omit<NonNullable<Inventory['endpoint']>, 'port'> | undefined {
  const kind = (wanted: string) => balancers.find((one) => one.tags[tags.endpoint] === wanted)
  const [open, internal] = [kind('public'), kind('internal')]
  if (!internal) return undefined
  return open ? { address: open.address, certificateName: internal.address } : { address: internal.address }
}

/** The target groups behind the cluster's endpoints. */
async function targetGroups(api: AwsApi, owner: Owner): Promise<{ arn: string; kind: string | undefined }[]> {
  const endpoints = (await balancersOf(api, owner)).filter((one) => one.tags[tags.endpoint] !== undefined)
  const found = await Promise.all(
    endpoints.map(async ({ id, tags: given }) => {
      const asked = { LoadBalancerArn: id }
      const groups = await api.all(
        'elasticloadbalancing',
        'DescribeTargetGroups',
        'TargetGroups/member',
        asked,
      )
      return groups.map((group) => ({ arn: textAt(group, 'TargetGroupArn'), kind: given[tags.endpoint] }))
    }),
  )
  return found.flat()
}

/** Each master's health according to the load balancer. A master that was removed stays listed for a while. */
export async function targetsOf(api: AwsApi, owner: Owner): Promise<EndpointTarget[]> {
  const group = (await targetGroups(api, owner)).find(({ kind }) => kind === 'internal')
  if (!group) return []
  const asked = { TargetGroupArn: group.arn }
  const targets = await api.all(
    'elasticloadbalancing',
    'DescribeTargetHealth',
    'TargetHealthDescriptions/member',
    asked,
  )
  return targets
    .map((one) => ({ name: textAt(one, 'Target/Id'), state: textAt(one, 'TargetHealth/State') }))
    .filter(({ state }) => state !== 'draining')
    .map(({ name, state }) => ({ name, up: state === 'healthy' }))
}

/** Stops sending requests to a master. */
export async function drainTarget(api: AwsApi, owner: Owner, machineId: string): Promise<void> {
  for (const { arn } of await targetGroups(api, owner)) {
    const target = { TargetGroupArn: arn, 'Targets.member.1.Id': machineId }
    await api.call('elasticloadbalancing', 'DeregisterTargets', target)
  }
}

/** Deletes a Service's load balancer, which would block the deletion of the VPC. */
export async function deleteBalancer(api: AwsApi, id: string): Promise<void> {
  const generation = id.startsWith('arn:') ? current : classicGeneration
  await api.call('elasticloadbalancing', 'DeleteLoadBalancer', { ...generation.version, [generation.id]: id })
}
