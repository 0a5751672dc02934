import type { Facts, Tags } from './facts.ts'
import type { Permission } from './iam.ts'

/** A request to AWS, as far as IAM looks at it. */
export interface Asked {
  service: string
  region: string
  /** Empty for S3. */
  action: string
  method: string
  url: URL
  headers: Record<string, unknown>
  parameters: URLSearchParams
}

const account = '123456789012'

const prefixed = (kind: 'RequestTag' | 'ResourceTag', tags: Tags = {}) =>
  Object.fromEntries(Object.entries(tags).map(([key, value]) => [`aws:${kind}/${key}`, value]))

/**
 * What IAM checks for a request, after the Service Authorization Reference. A call that is not named here is checked
 * against the resource `*`, which only a statement without limits allows.
 */
export async function permissionsFor(asked: Asked, facts: () => Promise<Facts>): Promise<Permission[]> {
  const { service, region, parameters } = asked
  if (service === 's3') return inS3(asked)
  const action = `${service}:${asked.action}`
  const on = (resource: string, context: Permission['context'] = {}, named = action): Permission => ({
    action: named,
    resource:
      resource === '*'
        ? '*'
        : `arn:aws:${service === 'iam' ? 'iam:' : `${arnService(service)}:${region}`}:${account}:${resource}`,
    context,
  })
  const instanceId = parameters.get('InstanceId') ?? parameters.get('InstanceId.1')
  const instance = async () => (await facts()).instances.find(({ id }) => id === instanceId)
  const onInstance = async () =>
    on(`instance/${instanceId}`, prefixed('ResourceTag', (await instance())?.tags))
  const onGroup = async (name: string | null | undefined) => {
    const group = (await facts()).groups.find((one) => one.name === name)
    return on(`autoScalingGroup:1:autoScalingGroupName/${name}`, prefixed('ResourceTag', group?.tags))
  }
  const onExisting = async (id: string | null, context: Permission['context'] = {}): Promise<Permission> => {
    const { volumes, instances, tags } = await facts()
    const own = [...volumes, ...instances].find((one) => one.id === id)?.tags ?? tags[id ?? '']
    const kind = ec2Kinds[id?.split('-')[0] ?? '']
    const found = on(`${kind}/${id}`, { ...context, ...prefixed('ResourceTag', own) })
    return kind === 'snapshot' ? { ...found, resource: found.resource.replace(account, '') } : found
  }
  const given = tagContext(parameters)
  /** Tagging a new resource needs a second permission. */
  const onNew = (kind: string, context: Permission['context'] = {}): Permission[] => [
    on(`${kind}/*`, { ...given, ...context }),
    ...('aws:TagKeys' in given
      ? [on(`${kind}/*`, { ...given, 'ec2:CreateAction': asked.action }, 'ec2:CreateTags')]
      : []),
  ]
  if (service === 'elasticloadbalancing' && !asked.action.startsWith('Describe'))
    return inBalancing(asked, await facts())
  switch (action) {
    case 'ec2:AttachVolume':
    case 'ec2:DeleteVolume':
    case 'ec2:ModifyVolume':
    case 'ec2:DetachVolume': {
      const id = parameters.get('VolumeId')
      return [await onExisting(id), ...(instanceId ? [await onInstance()] : [])]
    }
    case 'ec2:CreateVolume': {
      const [iops, snapshot] = [parameters.get('Iops'), parameters.get('SnapshotId')]
      return [
        ...onNew('volume', iops ? { 'ec2:VolumeIops': iops } : {}),
        ...(snapshot ? [await onExisting(snapshot)] : []),
      ]
    }
    case 'ec2:CopyVolumes':
      return [...onNew('volume'), await onExisting(parameters.get('SourceVolumeId'))]
    case 'ec2:CreateSecurityGroup':
      return [...onNew('security-group'), await onExisting(parameters.get('VpcId'))]
    case 'ec2:AuthorizeSecurityGroupIngress':
    case 'ec2:RevokeSecurityGroupIngress':
    case 'ec2:DeleteSecurityGroup':
      return [await onExisting(parameters.get('GroupId'))]
    case 'ec2:CreateTags':
    case 'ec2:DeleteTags':
      return Promise.all(valuesOf(parameters, /^ResourceId\.\d+$/).map((id) => onExisting(id, given)))
    case 'ec2:RebootInstances':
    case 'ec2:TerminateInstances':
    case 'ec2-instance-connect:SendSSHPublicKey':
      return [await onInstance()]
    case 'ec2-instance-connect:OpenTunnel': {
      const port = { 'ec2-instance-connect:remotePort': parameters.get('remotePort') ?? '' }
      return [on(`instance-connect-endpoint/${parameters.get('instanceConnectEndpointId')}`, port)]
    }
    case 'autoscaling:TerminateInstanceInAutoScalingGroup':
      return [await onGroup((await instance())?.group)]
    case 'autoscaling:CompleteLifecycleAction':
    case 'autoscaling:RecordLifecycleActionHeartbeat':
    case 'autoscaling:SetDesiredCapacity':
      return [await onGroup(parameters.get('AutoScalingGroupName'))]
    case 'cloudformation:CreateStack':
    case 'cloudformation:UpdateStack': {
      const stack = `stack/${parameters.get('StackName')}/1`
      const template = new URL(parameters.get('TemplateURL') ?? '').pathname.slice(1)
      return [on(stack), on(stack, {}, 'cloudformation:TagResource'), object('GetObject', template)]
    }
    case 'ssm:GetParameter':
      return [{ action, resource: `arn:aws:ssm:${region}::parameter${parameters.get('Name')}`, context: {} }]
    case 'iam:GetRole':
      return [on(`role/${parameters.get('RoleName')}`)]
    case 'iam:CreateServiceLinkedRole':
      return [on(`role/aws-service-role/${parameters.get('AWSServiceName')}/role`)]
    default:
      return [on('*')]
  }
}

const arnService = (service: string): string => (service === 'ec2-instance-connect' ? 'ec2' : service)

/** By the prefix of an ID. */
const ec2Kinds: Record<string, string> = {
  i: 'instance',
  sg: 'security-group',
  snap: 'snapshot',
  vol: 'volume',
  vpc: 'vpc',
}

const valuesOf = (parameters: URLSearchParams, names: RegExp): string[] =>
  [...parameters].flatMap(([name, value]) => (names.test(name) ? [value] : []))

/** The condition keys for the tags in a request. */
function tagContext(parameters: URLSearchParams): Permission['context'] {
  const tags = [...parameters]
    .filter(([name]) => /(Tag|Tags\.member)\.\d+\.Key$/.test(name))
    .map(([name, key]) => [key, parameters.get(name.replace(/Key$/, 'Value')) ?? ''] as const)
  if (tags.length === 0) return {}
  return { ...prefixed('RequestTag', Object.fromEntries(tags)), 'aws:TagKeys': tags.map(([key]) => key) }
}

/** Both generations of load balancers share their actions. A classic one has a name instead of an ARN. */
function inBalancing({ action, region, parameters }: Asked, { tags }: Facts): Permission[] {
  const given = tagContext(parameters)
  const arn = (resource: string) => `arn:aws:elasticloadbalancing:${region}:${account}:${resource}`
  const on = (id: string, name = action, context: Permission['context'] = {}): Permission => ({
    action: `elasticloadbalancing:${name}`,
    resource: id.startsWith('arn:') ? id : arn(`loadbalancer/${id}`),
    context: { ...given, ...prefixed('ResourceTag', tags[id]), ...context },
  })
  const tagging = (id: string): Permission[] =>
    'aws:TagKeys' in given ? [on(id, 'AddTags', { 'elasticloadbalancing:CreateAction': action })] : []
  const name = parameters.get('Name')
  if (action === 'CreateLoadBalancer' || action === 'CreateTargetGroup') {
    const kind = action === 'CreateTargetGroup' ? 'targetgroup' : 'loadbalancer/net'
    const created = arn(name ? `${kind}/${name}/*` : `loadbalancer/${parameters.get('LoadBalancerName')}`)
    return [on(created), ...tagging(created)]
  }
  const ids = valuesOf(
    parameters,
    /^((LoadBalancer|Listener|TargetGroup)Arn|LoadBalancerName|(ResourceArns|LoadBalancerNames)\.member\.\d+)$/,
  )
  const [first = arn('*')] = ids
  // IAM checks a new listener against its load balancer.
  if (action === 'CreateListener')
    return [on(first), ...tagging(`${first.replace(':loadbalancer/', ':listener/')}/*`)]
  return [first, ...ids.slice(1)].map((id) => on(id))
}

const object = (action: string, path: string, context: Permission['context'] = {}): Permission => ({
  action: `s3:${action}`,
  resource: `arn:aws:s3:::${path}`,
  context,
})

function inS3({ method, url, headers }: Asked): Permission[] {
  const path = decodeURIComponent(url.pathname.slice(1))
  if (!path.includes('/')) {
    const prefix = url.searchParams.get('prefix')
    return [
      object(method === 'GET' ? 'ListBucket' : 'CreateBucket', path, prefix ? { 's3:prefix': prefix } : {}),
    ]
  }
  const isMultipart = url.searchParams.has('uploads') || url.searchParams.has('uploadId')
  if (isMultipart && method === 'DELETE') return [object('AbortMultipartUpload', path)]
  if (method === 'DELETE') return [object('DeleteObject', path)]
  if (method !== 'PUT' && !isMultipart) return [object('GetObject', path)]
  const put = object('PutObject', path, headers['if-none-match'] ? { 's3:if-none-match': '*' } : {})
  if (headers['x-amz-acl']) return [put, object('PutObjectAcl', path)]
  return headers['if-match'] ? [put, object('GetObject', path)] : [put]
}

/** S3 admits that an object is missing only to a caller who may list its key. */
export function toLearnItIsMissing({ url }: Asked): Permission[] {
  const [bucket = '', ...key] = decodeURIComponent(url.pathname.slice(1)).split('/')
  return [object('ListBucket', bucket, { 's3:prefix': key.join('/') })]
}
