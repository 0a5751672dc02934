import { elementsAt, textAt } from '../../base/aws/xml.ts'
import { HoldfastError } from '../../base/errors.ts'
import { until } from '../../base/until.ts'
import { type AwsApi, AwsRefusedError, numbered, tagsOf } from './api.ts'
import { retryOnOutage } from './outage.ts'
import { isOwnedBy, type Owner, ownerTags } from './spec/tags.ts'
import type { Template } from './stack/template.ts'
import { stackName } from './steps.ts'

/** CloudFormation takes minutes. A stack that takes longer than this is stuck. */
const stackTimeoutMs = 45 * 60_000
const pauseMs = 3_000
/** A stack in one of these states must be deleted and created again. */
const unusable = [
  'ROLLBACK_COMPLETE',
  'ROLLBACK_FAILED',
  'CREATE_FAILED',
  'DELETE_FAILED',
  'REVIEW_IN_PROGRESS',
]

export interface StackWork {
  /** Called while waiting, with what CloudFormation last finished. */
  onProgress: (detail: string) => void
  stop: AbortSignal
}

export interface Stack {
  /** For example `CREATE_COMPLETE`. */
  status: string
  tags: Record<string, string>
}

/** Returns the stack with this name, even if it is another cluster's. */
export async function describeStack(api: AwsApi, name: string): Promise<Stack | undefined> {
  try {
    const [stack] = await api.all('cloudformation', 'DescribeStacks', 'Stacks/member', { StackName: name })
    const status = stack && textAt(stack, 'StackStatus')
    return stack && status && status !== 'DELETE_COMPLETE' ? { status, tags: tagsOf(stack) } : undefined
  } catch (error) {
    if (error instanceof AwsRefusedError && /does not exist/.test(error.message)) return undefined
    throw error
  }
}

/** The state of the cluster's own stack; undefined if it has none. Another cluster's stack may have its name. */
export async function stackStatus(api: AwsApi, owner: Owner): Promise<string | undefined> {
  const stack = await describeStack(api, stackName(owner.cluster))
  return stack && isOwnedBy(owner, stack.tags) ? stack.status : undefined
}

/** The last deployed template; undefined if there is no usable stack. */
export async function deployedTemplate(api: AwsApi, owner: Owner): Promise<Template | undefined> {
  const name = stackName(owner.cluster)
  const status = await stackStatus(api, owner)
  if (status === undefined || unusable.includes(status)) return undefined
  const answer = await api.call('cloudformation', 'GetTemplate', { StackName: name })
  return JSON.parse(textAt(answer, 'TemplateBody')) as Template
}

/**
 * Creates or updates the stack, and waits for completion. A stack whose creation failed is deleted first.
 * @throws HoldfastError `aws-stack-failed` with the first failure.
 */
export async function deployStack(
  api: AwsApi,
  owner: Owner,
  templateUrl: string,
  work: StackWork,
): Promise<void> {
  const name = stackName(owner.cluster)
  let status = await settled(api, owner, work)
  if (status === 'UPDATE_ROLLBACK_FAILED') await continueRollback(api, owner, work)
  if (status !== undefined && unusable.includes(status)) {
    await deleteStack(api, owner, work)
    status = undefined
  }
  const parameters = {
    StackName: name,
    TemplateURL: templateUrl,
    ...numbered('Capabilities.member', ['CAPABILITY_IAM', 'CAPABILITY_NAMED_IAM']),
    ...Object.fromEntries(
      Object.entries(ownerTags(owner)).flatMap(([key, value], index) => [
        [`Tags.member.${index + 1}.Key`, key],
        [`Tags.member.${index + 1}.Value`, value],
      ]),
    ),
  }
  try {
    await api.call('cloudformation', status === undefined ? 'CreateStack' : 'UpdateStack', parameters)
  } catch (error) {
    if (!(error instanceof AwsRefusedError)) throw error
    if (/No updates are to be performed/.test(error.message)) return
    // An earlier attempt may have succeeded even though its response was lost.
    if (error.reason !== 'AlreadyExistsException' || !(await stackStatus(api, owner))) throw error
  }
  const after = await settled(api, owner, work)
  if (after === 'CREATE_COMPLETE' || after === 'UPDATE_COMPLETE') return
  throw new HoldfastError(
    'aws-stack-failed',
    `CloudFormation failed to deploy ${name} (${after ?? 'deleted'}): ${await firstFailure(api, name)}`,
    { remedy: 'Fix the cause and rerun the command. Nothing that worked before was changed.' },
  )
}

/** After a failed rollback, a stack accepts no updates until the rollback has completed. */
async function continueRollback(api: AwsApi, owner: Owner, work: StackWork): Promise<void> {
  const name = stackName(owner.cluster)
  await api.call('cloudformation', 'ContinueUpdateRollback', { StackName: name })
  if ((await settled(api, owner, work)) !== 'UPDATE_ROLLBACK_FAILED') return
  throw new HoldfastError(
    'aws-stack-failed',
    `CloudFormation cannot roll back the last update of ${name}: ${await firstFailure(api, name)}`,
    {
      remedy: `Fix the cause, or skip that resource with \`aws cloudformation continue-update-rollback --region ${api.region} --stack-name ${name} --resources-to-skip RESOURCE\`. Then rerun the command.`,
    },
  )
}

/** Deletes the stack with all its machines, and waits. Succeeds if there is no such stack. */
export async function deleteStack(api: AwsApi, owner: Owner, work: StackWork): Promise<void> {
  const name = stackName(owner.cluster)
  if ((await settled(api, owner, work)) === undefined) return
  await api.call('cloudformation', 'DeleteStack', { StackName: name })
  const after = await settled(api, owner, work)
  if (after === undefined) return
  throw new HoldfastError(
    'aws-stack-failed',
    `CloudFormation failed to delete ${name} (${after}): ${await firstFailure(api, name)}`,
    { remedy: 'Delete whatever still uses that resource, then rerun the command.' },
  )
}

/** Waits until no stack operation is in progress. */
async function settled(
  api: AwsApi,
  owner: Owner,
  { onProgress, stop }: StackWork,
): Promise<string | undefined> {
  const name = stackName(owner.cluster)
  const check = async (isLast: boolean) => {
    const status = await retryOnOutage(() => stackStatus(api, owner), { onProgress, stop })
    if (!status?.endsWith('_IN_PROGRESS') || status === 'REVIEW_IN_PROGRESS') return { status }
    const events = await eventsOf(api, name, 1).catch(() => [])
    const last = events.find((event) => event.status.endsWith('_COMPLETE'))
    if (last) onProgress(`${last.type.replace('AWS::', '')} ${last.resource}`)
    if (stop.aborted)
      throw new HoldfastError('interrupted', `Stopped. CloudFormation keeps working on ${name}.`, {
        remedy: 'Rerun the command to wait for it and resume.',
      })
    if (isLast)
      throw new HoldfastError(
        'aws-stack-failed',
        `CloudFormation is still working on ${name} after ${stackTimeoutMs / 60_000} minutes`,
        { remedy: 'Check its events in the AWS console, then rerun the command.' },
      )
    return undefined
  }
  return (await until(check, { timeoutMs: stackTimeoutMs, everyMs: pauseMs, wakeOn: stop }))?.status
}

interface StackEvent {
  resource: string
  type: string
  status: string
  reason: string
}

/** A rollback adds two events for each resource, and a stack has at most 500 resources. */
const maxEvents = 3_000

/** The events of the stack's last operation, newest first. Paging stops after `most` events. */
async function eventsOf(api: AwsApi, name: string, most: number = maxEvents): Promise<StackEvent[]> {
  const events: StackEvent[] = []
  let NextToken = ''
  do {
    const page = await api.call('cloudformation', 'DescribeStackEvents', {
      StackName: name,
      ...(NextToken ? { NextToken } : {}),
    })
    for (const event of elementsAt(page, 'StackEvents/member')) {
      const reason = textAt(event, 'ResourceStatusReason')
      if (reason === 'User Initiated') return events
      const [resource, type] = [textAt(event, 'LogicalResourceId'), textAt(event, 'ResourceType')]
      events.push({ resource, type, status: textAt(event, 'ResourceStatus'), reason })
    }
    NextToken = textAt(page, 'NextToken')
  } while (NextToken && events.length < most)
  return events
}

/** The first failure is the root cause; later ones are cancellations. Some causes are reported only on the stack. */
export async function firstFailure(api: AwsApi, name: string): Promise<string> {
  const events = await eventsOf(api, name).catch(() => [])
  const failed =
    events.findLast(({ status, reason }) => status.endsWith('_FAILED') && !/cancelled/i.test(reason)) ??
    events.findLast(({ status, reason }) => status.endsWith('ROLLBACK_IN_PROGRESS') && reason !== '')
  return failed ? `${failed.resource}: ${failed.reason}` : 'see its events in the AWS console'
}
