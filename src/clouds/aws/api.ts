import { type AwsClient, awsError } from '../../aws/client.ts'
import { formEncode } from '../../aws/sign.ts'
import { elementsAt, parseXml, textAt, type Xml } from '../../aws/xml.ts'
import { HoldfastError } from '../../common/errors.ts'

/** Every call that commands make, apart from those to the state store. `aws iam-policy` prints them. */
export const operatorCalls = {
  ec2: [
    'DeleteSecurityGroup',
    'DeleteVolume',
    'DescribeAvailabilityZones',
    'DescribeImages',
    'DescribeInstanceTypeOfferings',
    'DescribeInstanceConnectEndpoints',
    'DescribeInstances',
    'DescribeLaunchTemplateVersions',
    'DescribeRouteTables',
    'DescribeSecurityGroups',
    'DescribeSubnets',
    'DescribeVolumes',
    'DescribeVpcs',
    'GetConsoleOutput',
    'RebootInstances',
    'RevokeSecurityGroupIngress',
    'TerminateInstances',
  ],
  autoscaling: [
    'DescribeAutoScalingGroups',
    'DescribeScalingActivities',
    'TerminateInstanceInAutoScalingGroup',
    'UpdateAutoScalingGroup',
  ],
  cloudformation: [
    'CreateStack',
    'DeleteStack',
    'DescribeStackEvents',
    'DescribeStacks',
    'GetTemplate',
    'UpdateStack',
  ],
  elasticloadbalancing: [
    'DeleteLoadBalancer',
    'DeregisterTargets',
    'DescribeLoadBalancers',
    'DescribeTags',
    'DescribeTargetGroups',
    'DescribeTargetHealth',
  ],
} as const

type Service = keyof typeof operatorCalls
type Action<S extends Service> = (typeof operatorCalls)[S][number]
export type Parameters = Record<string, string>

const versions: Record<Service, string> = {
  ec2: '2016-11-15',
  autoscaling: '2011-01-01',
  cloudformation: '2010-05-15',
  elasticloadbalancing: '2015-12-01',
}
/** Classic load balancers use the same calls with another API version. */
export const classic = '2012-06-01'

/** AWS refused a request. `reason` is its own code, such as `ValidationError`. */
export class AwsRefusedError extends HoldfastError {
  readonly reason: string
  constructor(action: string, status: number, text: string) {
    const { code, message } = awsError(text)
    super('aws-refused', `AWS refused ${action}: ${code || status}${message && `: ${message}`}`, {
      remedy: 'If a permission is missing, `holdfast aws iam-policy` lists all that are needed.',
    })
    this.reason = code
  }
}

export interface AwsApi {
  readonly region: string
  /** Returns the answer's own fields. @throws AwsRefusedError. */
  call<S extends Service>(service: S, action: Action<S>, parameters?: Parameters): Promise<Xml>
  /** The elements at `path`, from every page. */
  all<S extends Service>(service: S, action: Action<S>, path: string, parameters?: Parameters): Promise<Xml[]>
}

export function awsApi(client: AwsClient, region: string): AwsApi {
  const call: AwsApi['call'] = async (service, action, parameters = {}) => {
    const { status, text } = await client({
      service,
      method: 'POST',
      path: '/',
      headers: { 'content-type': 'application/x-www-form-urlencoded; charset=utf-8' },
      body: formEncode({ Action: action, Version: versions[service], ...parameters }),
    })
    const [answer] = status === 200 ? elementsAt(parseXml(text), `${action}Response`) : []
    if (!answer) throw new AwsRefusedError(action, status, text)
    // EC2 has no such level.
    return elementsAt(answer, `${action}Result`)[0] ?? answer
  }
  return {
    region,
    call,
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

/** Filters of EC2; each name matches any of its values. */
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
