import {
  createServer,
  request as forward,
  type IncomingMessage,
  type Server,
  type ServerResponse,
} from 'node:http'
import { buffer, text as readText } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import type { Facts } from './facts.ts'
import type { Iam, Permission } from './iam.ts'
import { isNew, pager } from './lists.ts'
import type { Moto } from './moto.ts'
import { type Asked, permissionsFor, toLearnItIsMissing } from './permissions.ts'

/** A request to AWS. Those for further pages of a list are not recorded. */
export interface Call {
  /** An instance's ID, or the name of an IAM user. The access key is that name. */
  caller: string
  /** The caller's address. */
  from: string
  service: string
  /** `DescribeInstances`, or for S3 the method and the path. */
  action: string
  body: string
}

/** An answer or an error in place of moto's, or another request in place of this one. */
export type Fault = (
  call: Call,
) => { status: number; code: string } | { body: string } | { answer: string } | undefined

/**
 * Stands between callers and moto, and is as strict as AWS: it enforces their policies, cuts lists into pages and hides
 * what is new. It also records calls and injects faults.
 */
export interface ApiFront {
  server: Server
  calls: Call[]
  /** What IAM refused, in words. */
  denied: string[]
  fault: Fault | undefined
  /** What moto does not know about an account. */
  limits: { plan: 'FREE' | 'PAID'; vcpus: number; addresses?: number }
  /** For requests that go to other servers. */
  allows(caller: string, asked: Asked): Promise<boolean>
}

/** Policies change rarely, and machines make hundreds of calls. */
const policiesLastMs = 2_000
const keysPerPage = { store: '3', backups: '1000' }

/** @param onPassed is called for each request that reaches moto. */
export function apiFront(moto: Moto, iam: Iam, onPassed: (call: Call) => void = () => {}): ApiFront {
  const pages = pager()
  let recent: { facts: Promise<Facts>; atMs: number } | undefined

  async function policiesOf(caller: string, mayBeOld = true): Promise<object[]> {
    if (!recent || !mayBeOld || performance.now() - recent.atMs > policiesLastMs)
      recent = { facts: moto.facts(), atMs: performance.now() }
    const { users, instances } = await recent.facts
    const found = users[caller] ?? instances.find(({ id }) => id === caller)?.policies
    return found ?? (mayBeOld ? policiesOf(caller, false) : [])
  }

  async function mayDo(caller: string, permissions: Permission[]): Promise<boolean> {
    const policies = await policiesOf(caller)
    for (const permission of permissions) {
      if (await iam.allows(policies, permission)) continue
      // The user may just have got another policy.
      if (await iam.allows(await policiesOf(caller, false), permission)) continue
      // A machine keeps running for a moment after its instance has ended.
      if (policies.length > 0) front.denied.push(`${caller}: ${JSON.stringify(permission)}`)
      return false
    }
    return true
  }

  const volumeIn = async (parameters: URLSearchParams) =>
    (await moto.facts()).volumes.find(({ id }) => id === parameters.get('VolumeId'))

  async function serve(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
    const sent = await buffer(request)
    const { caller, asked, call } = read(request, sent)
    const { service, action, parameters, url } = asked
    const refuse = (status: number, code: string) => response.writeHead(status).end(errorOf(service, code))
    const page = pages.next(['NextToken', 'Marker', 'marker'].map((name) => parameters.get(name)).join(''))
    if (page) return response.end(page)
    if (!url.searchParams.has('continuation-token')) front.calls.push(call)
    const fault = front.fault?.(call)
    if (fault && 'status' in fault) return refuse(fault.status, fault.code)
    // moto applies the bucket's policy and the object's ACL.
    if (!request.headers.authorization && request.method !== 'PUT') {
      const answer = await pass(request, asked, sent)
      return pipeline(answer, response.writeHead(answer.statusCode ?? 500, answer.headers))
    }
    // The provisioner may delete a volume twice. AWS's own policies for the driver also require a tag for that, and the
    // driver accepts only this error, so EC2 is assumed to look for the volume before it asks IAM.
    if (action === 'DeleteVolume' && !(await volumeIn(parameters)))
      return refuse(400, 'InvalidVolume.NotFound')
    if (!(await front.allows(caller, asked)))
      return refuse(403, service === 'ec2' ? 'UnauthorizedOperation' : 'AccessDenied')
    if (fault && 'answer' in fault) return response.end(pages.first(action, fault.answer))
    if (service === 'freetier') return response.end(JSON.stringify({ accountPlanType: front.limits.plan }))
    const { vcpus, addresses = 20 } = front.limits
    const quota = parameters.get('QuotaCode') === 'L-0263D0A3' ? addresses : vcpus
    if (service === 'servicequotas') return response.end(JSON.stringify({ Quota: { Value: quota } }))
    if (action === 'GetEbsDefaultKmsKeyId')
      return response.end(`<${action}Response><kmsKeyId>alias/aws/ebs</kmsKeyId></${action}Response>`)
    if (action === 'AttachVolume') {
      const volume = await volumeIn(parameters)
      if (volume && isNew(volume.createdAt)) return refuse(400, 'InvalidVolume.NotFound')
    }
    onPassed(call)
    const answer = await pass(request, asked, fault ? Buffer.from(fault.body) : sent)
    const status = answer.statusCode ?? 500
    if (service === 's3' && status === 404 && !(await mayDo(caller, toLearnItIsMissing(asked))))
      return refuse(403, 'AccessDenied')
    if (service === 's3' || status !== 200)
      return pipeline(answer, response.writeHead(status, answer.headers))
    const first = pages.first(action, await readText(answer), pageSizeFor(asked))
    if (first !== undefined) return response.end(first)
    if (parameters.has('VolumeId.1')) return refuse(400, 'InvalidVolume.NotFound')
    if (parameters.has('InstanceId.1')) return refuse(400, 'InvalidInstanceID.NotFound')
    return response.end(`<${action}Response></${action}Response>`)
  }

  function pass(
    { method, url = '', headers }: IncomingMessage,
    asked: Asked,
    body: Buffer,
  ): Promise<IncomingMessage> {
    const prefix = asked.url.searchParams.has('list-type') && (asked.url.searchParams.get('prefix') ?? '')
    const path =
      prefix === false
        ? url
        : `${url}&max-keys=${keysPerPage[prefix.includes('/backups/') ? 'backups' : 'store']}`
    const options = { method, path, agent: false, headers: { ...headers, 'content-length': body.length } }
    return new Promise((resolve, reject) =>
      forward(moto.endpoint, options, resolve).on('error', reject).end(body),
    )
  }

  const front: ApiFront = {
    server: createServer((request, response) =>
      serve(request, response).catch((error) =>
        response.headersSent
          ? response.destroy()
          : response
              .writeHead(400)
              .end(
                `<Error><Code>BedFailed</Code><Message>${String(error).replaceAll('<', '')}</Message></Error>`,
              ),
      ),
    ),
    calls: [],
    denied: [],
    fault: undefined,
    limits: { plan: 'PAID', vcpus: 64 },
    allows: async (caller, asked) => mayDo(caller, await permissionsFor(asked, moto.facts)),
  }
  return front
}

/** The cloud controller reads only the first page of subnets. EC2 sends them all unless the caller sets a limit. */
const pageSizeFor = ({ action, headers }: Asked): number | undefined =>
  action === 'DescribeSubnets' && String(headers['user-agent']).includes('aws-sdk-go') ? 1_000 : undefined

/** AWS's SDKs find the code only in their service's envelope. */
function errorOf(service: string, code: string): string {
  const error = `<Error><Code>${code}</Code></Error>`
  if (service === 's3') return error
  return service === 'ec2'
    ? `<Response><Errors>${error}</Errors></Response>`
    : `<ErrorResponse>${error}</ErrorResponse>`
}

const route53Actions: Record<string, string> = {
  hostedzone: 'ListHostedZones',
  rrset: 'ListResourceRecordSets',
  associatevpc: 'AssociateVPCWithHostedZone',
  disassociatevpc: 'DisassociateVPCFromHostedZone',
}

function read(request: IncomingMessage, sent: Buffer): { caller: string; asked: Asked; call: Call } {
  const { method = '', url: path = '', headers } = request
  const [, caller = '', region = '', service = ''] =
    /Credential=([^/]+)\/\d+\/([\w-]+)\/([\w-]+)\/aws4_request/.exec(headers.authorization ?? '') ?? []
  const url = new URL(path, 'http://aws')
  const body = service === 's3' ? '' : sent.toString()
  const parameters = new URLSearchParams(body.startsWith('{') ? JSON.parse(body) : body || url.search)
  const named = route53Actions[url.pathname.replace(/\/$/, '').split('/').at(-1) ?? ''] ?? 'GetHostedZone'
  const ofRoute53 =
    named === 'ListResourceRecordSets' && method === 'POST' ? 'ChangeResourceRecordSets' : named
  const action =
    service === 'route53'
      ? ofRoute53
      : (parameters.get('Action') ?? headers['x-amz-target']?.toString().split('.')[1] ?? '')
  const from = request.socket.remoteAddress ?? ''
  return {
    caller,
    asked: { service, region, action, method, url, headers, parameters },
    call: { caller, from, service, action: action || `${method} ${path}`, body },
  }
}
