import { type AwsClient, awsError, isTemporary } from '../../base/aws/client.ts'
import { formEncode } from '../../base/aws/sign.ts'
import { elementsAt, parseXml, textAt, type Xml } from '../../base/aws/xml.ts'
import { HoldfastError } from '../../base/errors.ts'
import { parseJson } from '../../base/format.ts'
import { isObject } from '../../base/shape.ts'
import type { Machine, Volume } from '../../core/inventory.ts'
import type { EtcdName, Role } from '../../spec/types.ts'
import { tags } from './spec/tags.ts'

/** Every call that commands make, apart from those to the state store. `aws iam-policy` prints them. */
export const operatorCalls = {
  ec2: [
    'DeleteSecurityGroup',
    'DeleteVolume',
    'DescribeAddresses',
    'DescribeAvailabilityZones',
    'DescribeImages',
    'DescribeInstanceTypeOfferings',
    'DescribeInstanceConnectEndpoints',
    'DescribeInstanceTypes',
    'DescribeInstances',
    'DescribeKeyPairs',
    'DescribeLaunchTemplateVersions',
    'DescribeRouteTables',
    'DescribeSecurityGroups',
    'DescribeSubnets',
    'DescribeVolumes',
    'DescribeVpcs',
    'GetConsoleOutput',
    'GetEbsDefaultKmsKeyId',
    'RebootInstances',
    'RevokeSecurityGroupIngress',
    'TerminateInstances',
  ],
  autoscaling: [
    'DescribeAutoScalingGroups',
    'DescribeScalingActivities',
    'SuspendProcesses',
    'TerminateInstanceInAutoScalingGroup',
    'UpdateAutoScalingGroup',
  ],
  cloudformation: [
    'ContinueUpdateRollback',
    'CreateStack',
    'DeleteStack',
    'DescribeStackEvents',
    'DescribeStacks',
    'GetTemplate',
    'UpdateStack',
  ],
  elasticloadbalancing: [
    'DeleteLoadBalancer',
    'DeleteTargetGroup',
    'DeregisterTargets',
    'DescribeLoadBalancers',
    'DescribeTags',
    'DescribeTargetGroups',
    'DescribeTargetHealth',
  ],
  iam: ['CreateServiceLinkedRole', 'GetRole'],
  route53: [
    'AssociateVPCWithHostedZone',
    'ChangeResourceRecordSets',
    'DisassociateVPCFromHostedZone',
    'GetHostedZone',
    'ListHostedZones',
    'ListResourceRecordSets',
  ],
  kms: ['DescribeKey'],
  servicequotas: ['GetServiceQuota'],
  ssm: ['GetParameter'],
  freetier: ['GetAccountPlanState'],
} as const

/** Services with AWS's query protocol. */
type Service = keyof typeof versions
type Action<S extends keyof typeof operatorCalls> = (typeof operatorCalls)[S][number]
export type Parameters = Record<string, string>

const versions = {
  ec2: '2016-11-15',
  autoscaling: '2011-01-01',
  cloudformation: '2010-05-15',
  elasticloadbalancing: '2015-12-01',
  iam: '2010-05-08',
}

const jsonServices = {
  kms: { target: 'TrentService', version: '1.1' },
  ssm: { target: 'AmazonSSM', version: '1.1' },
  servicequotas: { target: 'ServiceQuotasV20190624', version: '1.1' },
  freetier: { target: 'AWSFreeTierService', version: '1.0' },
}

/** Classic load balancers use the same calls with another API version. */
export const classic = '2012-06-01'

/** AWS refused a request. `reason` is the AWS error code, such as `ValidationError`. */
export class AwsRefusedError extends HoldfastError {
  readonly reason: string
  readonly isTemporary: boolean
  constructor(action: string, status: number, text: string) {
    const { code, message } = awsError(text)
    const mayPass = isTemporary({ status, text })
    super('aws-refused', `AWS refused ${action}: ${code || status}${message && `: ${message}`}`, {
      remedy: mayPass
        ? 'AWS may be busy. Try again later.'
        : 'Check your permissions against `holdfast aws iam-policy`.',
    })
    this.isTemporary = mayPass
    this.reason = code
  }
}

/** An empty list if AWS refused for this reason. */
export function orNothing(error: unknown, reason: RegExp): [] {
  if (error instanceof AwsRefusedError && reason.test(error.reason)) return []
  throw error
}

export interface AwsApi {
  readonly region: string
  /** Returns the unwrapped response. @throws AwsRefusedError. */
  call<S extends Service>(service: S, action: Action<S>, parameters?: Parameters): Promise<Xml>
  /** The elements at `path`, from every page. */
  all<S extends Service>(service: S, action: Action<S>, path: string, parameters?: Parameters): Promise<Xml[]>
  /** Route 53 has a REST API: reads take query parameters, and writes take an XML body. */
  rest(service: 'route53', action: Action<'route53'>, path: string, input: Parameters | string): Promise<Xml>
  json<S extends keyof typeof jsonServices>(
    service: S,
    action: Action<S>,
    input: object,
  ): Promise<Record<string, unknown>>
}

export function awsApi(client: AwsClient, region: string): AwsApi {
  const call: AwsApi['call'] = async (service, action, parameters = {}) => {
    const { status, text } = await client(queryRequest(service, action, parameters))
    const [answer] = status === 200 ? elementsAt(parseXml(text), `${action}Response`) : []
    if (!answer) throw new AwsRefusedError(action, status, text)
    // EC2 responses have no Result wrapper.
    return elementsAt(answer, `${action}Result`)[0] ?? answer
  }
  return {
    region,
    call,
    async rest(service, action, path, input) {
      const body = `<${action}Request xmlns="https://route53.amazonaws.com/doc/2013-04-01/">${input}</${action}Request>`
      const request =
        typeof input === 'string'
          ? ({ method: 'POST', body } as const)
          : ({ method: 'GET', query: input } as const)
      const { status, text } = await client({ service, path: `/2013-04-01/${path}`, ...request })
      const [answer] = status === 200 ? elementsAt(parseXml(text), `${action}Response`) : []
      if (!answer) throw new AwsRefusedError(action, status, text)
      return answer
    },
    async json(service, action, input) {
      const { target, version } = jsonServices[service]
      const headers = {
        'content-type': `application/x-amz-json-${version}`,
        'x-amz-target': `${target}.${action}`,
      }
      const { status, text } = await client({
        service,
        method: 'POST',
        path: '/',
        headers,
        body: JSON.stringify(input),
      })
      const answer = status === 200 ? parseJson(text) : undefined
      if (!isObject(answer)) throw new AwsRefusedError(action, status, text)
      return answer
    },
    async all(service, action, path, parameters = {}) {
      const found: Xml[] = []
      let next: Parameters = {}
      do {
        const answer = await call(service, action, { ...parameters, ...next })
        found.push(...elementsAt(answer, path))
        const token = textAt(answer, 'nextToken') || textAt(answer, 'NextToken')
        const marker = textAt(answer, 'NextMarker')
        next = token ? { NextToken: token } : marker ? { Marker: marker } : {}
      } while (Object.keys(next).length > 0)
      return found
    },
  }
}

/** `PREFIX.1`, `PREFIX.2` and so on. */
export const numbered = (prefix: string, values: readonly string[]): Parameters =>
  Object.fromEntries(values.map((value, index) => [`${prefix}.${index + 1}`, value]))

/** EC2 filters; each name matches any of its values. */
export const filters = (wanted: Record<string, string | readonly string[]>): Parameters =>
  Object.assign(
    {},
    ...Object.entries(wanted).map(([name, values], index) => ({
      [`Filter.${index + 1}.Name`]: name,
      ...numbered(`Filter.${index + 1}.Value`, [values].flat()),
    })),
  )

/** Tags as EC2 (`tagSet/item/key`) and the others (`Tags/member/Key`) write them. */
export const tagsOf = (xml: Xml): Record<string, string> =>
  Object.fromEntries([
    ...elementsAt(xml, 'tagSet/item').map((tag) => [textAt(tag, 'key'), textAt(tag, 'value')]),
    ...elementsAt(xml, 'Tags/member').map((tag) => [textAt(tag, 'Key'), textAt(tag, 'Value')]),
  ])

/** A request in AWS's query protocol. */
export const queryRequest = (service: Service, Action: string, parameters: Parameters) =>
  ({
    service,
    method: 'POST',
    path: '/',
    headers: { 'content-type': 'application/x-www-form-urlencoded; charset=utf-8' },
    body: formEncode({ Action, Version: versions[service], ...parameters }),
  }) as const

export const describeInstances = (api: AwsApi, parameters: Parameters): Promise<Xml[]> =>
  api.all('ec2', 'DescribeInstances', 'reservationSet/item/instancesSet/item', parameters)

/** An entry of DescribeInstances. */
export function machineOf(xml: Xml): Machine {
  const [given, state] = [tagsOf(xml), textAt(xml, 'instanceState/name')]
  return {
    id: textAt(xml, 'instanceId'),
    group: given[tags.group] ?? '',
    role: (given[tags.role] ?? '') as Role,
    zone: textAt(xml, 'placement/availabilityZone'),
    address: textAt(xml, 'privateIpAddress'),
    state: state === 'pending' ? 'starting' : state === 'running' ? 'running' : 'stopped',
    bootedAt: textAt(xml, 'launchTime'),
  }
}

/** An entry of DescribeVolumes. */
export function volumeOf(xml: Xml): Volume {
  const [given, [attachment]] = [tagsOf(xml), elementsAt(xml, 'attachmentSet/item')]
  return {
    id: textAt(xml, 'volumeId'),
    seat: given[tags.seat] ?? '',
    etcd: (given[tags.etcd] ?? '') as EtcdName,
    zone: textAt(xml, 'availabilityZone'),
    sizeGib: Number(textAt(xml, 'size')),
    ...(attachment ? { attachedTo: textAt(attachment, 'instanceId') } : {}),
  }
}
