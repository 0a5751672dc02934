import { textAt, type Xml } from '../../aws/xml.ts'
import type { EndpointTarget, Inventory } from '../cloud.ts'
import { type AwsApi, classic, numbered, tagsOf } from './api.ts'
import { madeFor, tags } from './tags.ts'

/** AWS describes the tags of at most this many load balancers per call. */
const mostAtOnce = 20
const serviceTag = 'kubernetes.io/service-name'

interface Balancer {
  /** An ARN, or the name of a classic load balancer. */
  id: string
  address: string
  tags: Record<string, string>
  /** `NAMESPACE/NAME` of the Service that it was created for. */
  service?: string
}

/** Classic and current load balancers, whose responses use different field names. */
const generations = [
  {
    version: {},
    list: 'LoadBalancers',
    id: 'LoadBalancerArn',
    ask: 'ResourceArns.member',
    told: 'ResourceArn',
  },
  {
    version: { Version: classic },
    list: 'LoadBalancerDescriptions',
    id: 'LoadBalancerName',
    ask: 'LoadBalancerNames.member',
    told: 'LoadBalancerName',
  },
] as const

/** Load balancers of the cluster and its Services. AWS cannot filter them by tag, so all are listed. */
export async function balancersOf(api: AwsApi, cluster: string): Promise<Balancer[]> {
  const found = await Promise.all(generations.map((generation) => ofGeneration(api, cluster, generation)))
  return found.flat()
}

async function ofGeneration(
  api: AwsApi,
  cluster: string,
  { version, list, id, ask, told }: (typeof generations)[number],
): Promise<Balancer[]> {
  const all = await api.all('elasticloadbalancing', 'DescribeLoadBalancers', `${list}/member`, version)
  const chunks = Array.from({ length: Math.ceil(all.length / mostAtOnce) }, (_, index) =>
    all.slice(index * mostAtOnce, (index + 1) * mostAtOnce),
  )
  const described = await Promise.all(
    chunks.map((some) => {
      const asked = numbered(
        ask,
        some.map((one) => textAt(one, id)),
      )
      return api.all('elasticloadbalancing', 'DescribeTags', 'TagDescriptions/member', {
        ...version,
        ...asked,
      })
    }),
  )
  const tagsById = new Map(described.flat().map((one) => [textAt(one, told), tagsOf(one)]))
  return all.flatMap((one: Xml) => {
    const given = tagsById.get(textAt(one, id)) ?? {}
    if (given[tags.cluster] !== cluster && given[madeFor(cluster)] === undefined) return []
    const service = given[serviceTag]
    return [
      { id: textAt(one, id), address: textAt(one, 'DNSName'), tags: given, ...(service ? { service } : {}) },
    ]
  })
}

/** The public one, if there is one: the user named the addresses that can reach it. */
export function endpointAmong(
  balancers: readonly Balancer[],
): Omit<NonNullable<Inventory['endpoint']>, 'port'> | undefined {
  const kind = (wanted: string) => balancers.find((one) => one.tags[tags.endpoint] === wanted)
  const [open, internal] = [kind('public'), kind('internal')]
  if (!internal) return undefined
  return open ? { address: open.address, certificateName: internal.address } : { address: internal.address }
}

/** The groups of targets behind the cluster's endpoints. */
async function targetGroups(
  api: AwsApi,
  cluster: string,
): Promise<{ arn: string; kind: string | undefined }[]> {
  const endpoints = (await balancersOf(api, cluster)).filter((one) => one.tags[tags.endpoint] !== undefined)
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

/** Each master's health according to the load balancer. */
export async function targetsOf(api: AwsApi, cluster: string): Promise<EndpointTarget[]> {
  const group = (await targetGroups(api, cluster)).find(({ kind }) => kind === 'internal')
  if (!group) return []
  const asked = { TargetGroupArn: group.arn }
  const targets = await api.all(
    'elasticloadbalancing',
    'DescribeTargetHealth',
    'TargetHealthDescriptions/member',
    asked,
  )
  return targets.map((one) => ({
    name: textAt(one, 'Target/Id'),
    up: textAt(one, 'TargetHealth/State') === 'healthy',
  }))
}

/** Stops sending requests to a master. */
export async function drainTarget(api: AwsApi, cluster: string, machineId: string): Promise<void> {
  for (const { arn } of await targetGroups(api, cluster)) {
    const target = { TargetGroupArn: arn, 'Targets.member.1.Id': machineId }
    await api.call('elasticloadbalancing', 'DeregisterTargets', target)
  }
}

/** Deletes a Service's load balancer, which would keep the network from being deleted. */
export async function deleteBalancer(api: AwsApi, id: string): Promise<void> {
  const generation = id.startsWith('arn:') ? generations[0] : generations[1]
  const key = generation.id
  await api.call('elasticloadbalancing', 'DeleteLoadBalancer', { ...generation.version, [key]: id })
}
