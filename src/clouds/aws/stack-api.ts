import { setTimeout as sleep } from 'node:timers/promises'
import { elementsAt, textAt } from '../../aws/xml.ts'
import { HoldfastError } from '../../common/errors.ts'
import { type AwsApi, AwsRefusedError, numbered } from './api.ts'
import type { Template } from './stack/template.ts'

/** CloudFormation takes minutes. A stack that takes longer than this is stuck. */
const longestMs = 45 * 60_000
const pauseMs = 3_000
/** Its creation failed, so it must be deleted and created again. */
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

/** The stack's state, such as `CREATE_COMPLETE`; undefined while there is none. */
export async function stackStatus(api: AwsApi, name: string): Promise<string | undefined> {
  try {
    const [stack] = await api.all('cloudformation', 'DescribeStacks', 'Stacks/member', { StackName: name })
    const status = stack && textAt(stack, 'StackStatus')
    return status === 'DELETE_COMPLETE' ? undefined : status
  } catch (error) {
    if (error instanceof AwsRefusedError && /does not exist/.test(error.message)) return undefined
    throw error
  }
}

/** The template as it was deployed last; undefined where there is no stack that works. */
export async function deployedTemplate(api: AwsApi, name: string): Promise<Template | undefined> {
  const status = await stackStatus(api, name)
  if (status === undefined || unusable.includes(status)) return undefined
  const answer = await api.call('cloudformation', 'GetTemplate', { StackName: name })
  return JSON.parse(textAt(answer, 'TemplateBody')) as Template
}

/**
 * Creates the stack or changes it, and waits until that is done. A stack whose creation failed is deleted first.
 * @throws HoldfastError `aws-stack-failed` with the first thing that went wrong.
 */
export async function deployStack(
  api: AwsApi,
  name: string,
  templateUrl: string,
  tags: Record<string, string>,
  work: StackWork,
): Promise<void> {
  let status = await settled(api, name, work)
  if (status !== undefined && unusable.includes(status)) {
    await deleteStack(api, name, work)
    status = undefined
  }
  const parameters = {
    StackName: name,
    TemplateURL: templateUrl,
    ...numbered('Capabilities.member', ['CAPABILITY_IAM']),
    ...Object.fromEntries(
      Object.entries(tags).flatMap(([key, value], index) => [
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
    // An attempt that got no answer was carried out.
    if (error.reason !== 'AlreadyExistsException') throw error
  }
  const after = await settled(api, name, work)
  if (after === 'CREATE_COMPLETE' || after === 'UPDATE_COMPLETE') return
  throw new HoldfastError(
    'aws-stack-failed',
    `CloudFormation did not deploy ${name} (${after ?? 'it is gone'}): ${await firstFailure(api, name)}`,
    { remedy: 'Correct the cause and run the same command again. Nothing that worked before was changed.' },
  )
}

/** Deletes the stack with all its machines, and waits. Succeeds if there is no such stack. */
export async function deleteStack(api: AwsApi, name: string, work: StackWork): Promise<void> {
  if ((await settled(api, name, work)) === undefined) return
  await api.call('cloudformation', 'DeleteStack', { StackName: name })
  const after = await settled(api, name, work)
  if (after === undefined) return
  throw new HoldfastError(
    'aws-stack-failed',
    `CloudFormation did not delete ${name} (${after}): ${await firstFailure(api, name)}`,
    { remedy: 'Delete what still uses it, and run the same command again.' },
  )
}

/** Waits until CloudFormation is not working on the stack. */
async function settled(
  api: AwsApi,
  name: string,
  { onProgress, stop }: StackWork,
): Promise<string | undefined> {
  const deadline = performance.now() + longestMs
  for (;;) {
    const status = await stackStatus(api, name)
    if (!status?.endsWith('_IN_PROGRESS') || status === 'REVIEW_IN_PROGRESS') return status
    const events = await eventsOf(api, name).catch(() => [])
    const last = events.find((event) => event.status.endsWith('_COMPLETE'))
    if (last) onProgress(`${last.type.replace('AWS::', '')} ${last.resource}`)
    if (stop.aborted)
      throw new HoldfastError('interrupted', `Stopped. CloudFormation continues with ${name}.`, {
        remedy: 'Run the same command again to wait for it and continue.',
        exitCode: 130,
      })
    if (performance.now() > deadline)
      throw new HoldfastError(
        'aws-stack-failed',
        `CloudFormation is still working on ${name} after ${longestMs / 60_000} minutes`,
        { remedy: 'Check its events in the AWS console, then run the same command again.' },
      )
    await sleep(pauseMs, undefined, { signal: stop }).catch(() => {})
  }
}

interface StackEvent {
  resource: string
  type: string
  status: string
  reason: string
}

/** Newest first; only the newest page. */
async function eventsOf(api: AwsApi, name: string): Promise<StackEvent[]> {
  const answer = await api.call('cloudformation', 'DescribeStackEvents', { StackName: name })
  return elementsAt(answer, 'StackEvents/member').map((event) => ({
    resource: textAt(event, 'LogicalResourceId'),
    type: textAt(event, 'ResourceType'),
    status: textAt(event, 'ResourceStatus'),
    reason: textAt(event, 'ResourceStatusReason'),
  }))
}

/** What failed first is the cause; the rest was cancelled because of it. */
async function firstFailure(api: AwsApi, name: string): Promise<string> {
  const events = await eventsOf(api, name).catch(() => [])
  const begin = events.findIndex(({ reason }) => reason === 'User Initiated')
  const failed = events
    .slice(0, begin < 0 ? undefined : begin)
    .filter(({ status }) => status.endsWith('_FAILED'))
    .findLast(({ reason }) => !/cancelled/i.test(reason))
  return failed ? `${failed.resource}: ${failed.reason}` : 'see its events in the AWS console'
}
